// Journeys through the page of the example `shop`, whose payment provider is down. `journeys.mjs` runs them.
import assert from 'node:assert/strict';

/** A key that must stay text, and must not be resolved as a path. */
const ODD_KEY = '../<img src=x onerror=document.title=1> 50%';

export function programJourneys({ page, base, words, sees, lacks, press, type, until, picture }) {
  const view = (name) => page.evaluate((name) => (location.hash = `#/${name}`), name);
  const open = async (kind, key) => {
    await view(`entity?${new URLSearchParams({ kind, key })}`);
    await page.waitForFunction((title) => document.querySelector('main h1')?.textContent === title, {}, `${kind}/${key}`);
  };
  /** Calls a method of the open entity from the form. Returns the reply, or the error. */
  const call = async (method, values = {}) => {
    await (await page.waitForSelector('[aria-label=Method]')).select(method);
    for (const [name, value] of Object.entries(values)) await type(name, value);
    await press('Call');
    return (await page.waitForSelector('[role=status] :is(pre, .error)')).evaluate((reply) => reply.innerText);
  };

  /** Buys an article, and resolves the payment that fails. Returns the id of the order. */
  async function shop() {
    await open('stock', ODD_KEY);
    await sees('has not stored anything');
    assert.equal(await call('restock', { quantity: 'five' }), 'quantity must be a number.');
    assert.equal(await call('restock', { quantity: '5' }), 'null');
    await page.waitForFunction(() => [...document.querySelectorAll('mark')].some(({ innerText }) => innerText.includes('5')));
    await picture('entity');

    await open('cart', 'ada');
    assert.equal(await call('checkout', { address: '12' }), 'the cart is empty');
    await call('add', { article: ODD_KEY, quantity: '2' });
    const order = JSON.parse(await call('checkout', { address: '12' }));
    await open('order', order);
    await sees('"address": "12"');
    while ((await call('pay')) !== 'null'); // until the goods are held

    await press('Entities');
    await (await page.waitForSelector('[aria-label=Kind]:has(option)')).select('stock');
    await type('Key', '../<img');
    await sees(ODD_KEY);
    await picture('entities');
    await type('Key', 'x');
    await sees('No stored key begins like this');

    await press('Overview');
    await sees('stock.restock', 'cart.checkout', 'stock.hold', 'Failures per second', '1 failed');
    const hasRow = (first, column, values) => page.waitForFunction((first, column, values) => {
      const rows = [...document.querySelectorAll('tr')].map((row) => [...row.cells].map(({ textContent }) => textContent));
      return rows.some((row) => row[0] === first && row.slice(column).join().startsWith(values));
    }, {}, first, column, values);
    await hasRow('order', 1, '1,');
    await hasRow('cart.checkout', 2, '2,1,'); // calls and failures
    await picture('overview');

    await press('Hosts');
    await sees('Mailbox', '.host');
    await picture('hosts');

    await press('Waiting');
    await sees(`order/${order}`, 'step Charge', '503');
    await picture('waiting');
    await press('Retry…');
    await press('Retry', 'dialog button');
    await sees('step Charge');
    await press('Drop…');
    await press('Drop', 'dialog button');
    await sees('No work has failed');
    assert.match(await page.title(), /^shop/);
    return order;
  }

  return {
    /** The page of a program that runs without a cluster, with the token in `words`. */
    async alone() {
      await page.goto(base.replace(/\/$/, ''));
      await type('token', 'wrong');
      await press('Sign in', 'button');
      await sees('the token is wrong');
      await type('token', words[0]);
      await press('Sign in', 'button');
      await sees('healthy', 'No method has been called');
      await shop();
    },

    /** From the console to the page of a deployed program, as a member who may run it. */
    async deployed() {
      await page.goto(`${base}#/work`);
      await sees('Programs', 'healthy');
      assert.doesNotMatch(await page.evaluate(() => document.body.innerText), /shop\/(hosts|store)/);
      await picture('work');
      await press('shop', 'td a');
      await sees('2 of 2 ready');
      const order = await shop();

      await until('upgrade');
      await press('Versions');
      await sees('variables EDITION', 'current');
      await picture('versions');
      await press('Roll back…');
      await press('Roll back', 'dialog button');
      await page.waitForFunction(() => document.querySelectorAll('tbody tr').length === 3 && document.body.innerText.includes('current'));
      await open('stock', ODD_KEY);
      await sees(`"${order}"`);

      await until('stop the store');
      await page.waitForSelector('.health.down');
      await page.goto(base);
      await sees('1 program down', 'Affects users');
    },

    /** The tasks of the example `retz`, as a member: one has ended, one runs, and one fits nowhere. */
    async tasks() {
      await page.goto(`${base}programs/shop/retz/#/tasks`);
      await sees('job/kept', 'running', 'job/huge', 'waiting', 'Why they wait', '64 cpus', 'Ended attempts', 'retz/job/1', 'failed');
      await picture('tasks');
      await page.evaluate(() => [...document.querySelectorAll('tr')].find((row) => row.innerText.includes('job/kept'))?.querySelector('a[href*="#/task/"]')?.click());
      await sees('I am kept');
    },

    /** A member who may only view sees figures, but neither data nor buttons. */
    async viewer() {
      await page.goto(`${base}programs/shop/shop`);
      await sees('healthy', 'checkout');
      await press('Entities');
      await sees('users who may run tasks of this program');
      await press('Hosts');
      await sees('Memory');
      assert.doesNotMatch(await page.evaluate(() => document.body.innerText), /Mailbox/);
      await press('Versions');
      await sees('current');
      await lacks('Roll back…');
    },
  };
}
