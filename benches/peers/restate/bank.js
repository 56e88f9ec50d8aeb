// The bank of the README as virtual objects of Restate. Usage: node bank.js PORT
import { createServer } from 'node:http2';
import * as restate from '@restatedev/restate-sdk';

/** @typedef {restate.ObjectContext<{total: number}>} Context */

/** @type {(ctx: Context) => Promise<number>} */
const total = async (ctx) => (await ctx.get('total')) ?? 0;

const account = restate.object({
  name: 'account',
  handlers: {
    /** @type {(ctx: Context, message: {amount: number}) => Promise<number>} */
    deposit: async (ctx, { amount }) => {
      const sum = (await total(ctx)) + amount;
      ctx.set('total', sum);
      return sum;
    },
    /** @type {(ctx: Context, message: {amount: number, to: string}) => Promise<void>} */
    transfer: async (ctx, { amount, to }) => {
      const rest = (await total(ctx)) - amount;
      if (rest < 0) throw new restate.TerminalError('not enough money', { errorCode: 409 });
      ctx.set('total', rest);
      ctx.objectSendClient(account, to).deposit({ amount });
    },
  },
});

createServer(restate.createEndpointHandler({ services: [account] })).listen(Number(process.argv[2]), '127.0.0.1');
