// The accounts of `tepui bench deploy` as virtual objects of Restate. Usage: node bank.js PORT
import { createServer } from 'node:http2';
import * as restate from '@restatedev/restate-sdk';

/** @typedef {restate.ObjectContext<{total: number}>} Context */

/** @type {(ctx: Context) => Promise<number>} */
const total = async (ctx) => (await ctx.get('total')) ?? 0;

const account = restate.object({
  name: 'account',
  handlers: {
    Total: total,
    /** @type {(ctx: Context, message: {amount: number}) => Promise<void>} */
    Deposit: async (ctx, { amount }) => ctx.set('total', (await total(ctx)) + amount),
    /** @type {(ctx: Context, message: {amount: number, to: string}) => Promise<void>} */
    Transfer: async (ctx, { amount, to }) => {
      ctx.set('total', (await total(ctx)) - amount);
      ctx.objectSendClient(account, to).Deposit({ amount });
    },
  },
});

createServer(restate.createEndpointHandler({ services: [account] })).listen(Number(process.argv[2]), '127.0.0.1');
