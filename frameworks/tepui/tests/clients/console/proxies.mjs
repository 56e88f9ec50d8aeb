// Journeys through the examples behind a reverse proxy. `journeys.mjs` runs them.
import assert from 'node:assert/strict';
import { shows, texts } from './examples.mjs';

/** @typedef {import('puppeteer-core').Page} Page */

/** Keys that become `b` if a proxy decodes and normalizes the path. */
const LIKE_B = ['a/../b', '/b', 'b/', './b'];
/** One conversation for each of ten tabs. Without HTTP/2, the tabs would share six connections. */
const KEYS = ['b', ...LIKE_B, 'team/b', 'team//b', 'team%2Fb', 'b?c#d', 'ü +'];

/** Submits the only form, also in a tab in the background. @param {Page} tab @param {string} text */
const submit = (tab, text) => tab.$eval('input', (input, value) => Object.assign(input, { value }).form.requestSubmit(), text);

/** @param {Page} tab @param {string} part Part of the URL. @param {number[]} statuses */
const response = (tab, part, ...statuses) => tab.waitForResponse((it) => it.url().includes(part) && statuses.includes(it.status()));

/** @param {Page} tab @param {string} path @param {RequestInit} [options] @returns {Promise<number>} */
const statusOf = (tab, path, options) => tab.evaluate(async (path, options) => (await fetch(path, options)).status, path, options);

/** Marks the first line. A page that resumes at its position keeps the element. @param {Page} tab */
const markLine = (tab) => tab.$eval('#lines li', (line) => line.classList.add('kept'));

/**
 * @param {{page: Page, base: string, words: string[], errors: string[], sees: (...texts: string[]) => Promise<void>,
 *   press: (text: string, kind?: string) => Promise<void>, type: (label: string, text: string) => Promise<void>,
 *   until: (what: string) => Promise<void>}} rig
 */
export function proxyJourneys({ page, base, words, errors, sees, press, type, until }) {
  /** Ten tabs that share their connections, as those of one user do. @type {Page[]} */
  const tabs = [];
  /** @template T @param {(tab: Page, i: number) => Promise<T>} action */
  const inAll = (action) => Promise.all(tabs.map(action));

  /** @param {string} url @param {string} token */
  async function chat(url, token) {
    await inAll((tab, i) => tab.goto(`${url}?room=team/b&name=${i}`));
    const allOnline = () => inAll((tab) => shows(tab, '#online', [...tabs.keys()].join(', ')));
    /** @type {string[]} */
    const said = [];
    /** @param {string} text */
    const allSay = (text) => inAll((tab, i) => {
      said.push(`${i}: ${text}`);
      return submit(tab, text);
    });
    const allShowEachLineOnce = () => inAll(async (tab) => {
      await tab.waitForFunction((count) => document.querySelectorAll('#lines li').length >= count, { polling: 'mutation' }, said.length);
      assert.deepEqual((await texts(tab, '#lines li')).sort(), said.toSorted());
    });
    /** @param {string} text */
    const botSays = async (text) => {
      const echo = await tabs[0].evaluate((text) => new Promise((resolve, reject) => {
        const socket = new WebSocket(`wss://${location.host}/rooms/team%2Fb/socket/bot`);
        socket.onopen = () => socket.send(text);
        socket.onclose = ({ code }) => reject(new Error(`the WebSocket was closed with ${code}`));
        socket.onmessage = ({ data }) => {
          if (!JSON.parse(data).Said) return;
          resolve(JSON.parse(data).Said);
          socket.close();
        };
      }), text);
      assert.deepEqual(echo, { name: 'bot', text });
      said.push(`bot: ${text}`);
      await allShowEachLineOnce();
    };

    await allOnline();
    await botSays('two hosts');
    await inAll(markLine);
    const large = { method: 'POST', headers: { 'X-Arguments': 'a'.repeat(32 << 10) }, body: ' '.repeat(900_000) };
    assert.equal(await statusOf(tabs[0], 'room/b/say', large), 401);

    const stopped = until('stop a host of the chat');
    await allSay('a host stops');
    await page.goto(`${url}_tepui/#/entities`);
    await type('token', token);
    await press('Sign in', 'button');
    await sees('team/b');
    await stopped;
    await allSay('one host');
    await allShowEachLineOnce();

    await Promise.all([inAll((tab) => response(tab, '/live/', 502, 503)), until('stop the chat')]);
    await allSay('no host');
    await sees('The proxy has no answer from the server');
    await until('start the chat');
    await allShowEachLineOnce();
    await botSays('restarted');
    await allOnline();
    await inAll(async (tab) => assert.ok(await tab.$('.kept'), 'the chat has resumed at its position'));
    await page.waitForSelector('#offline[hidden]');
  }

  /** @param {string} url @param {string} script The guide's function `follow`. */
  async function agent(url, script) {
    await inAll((tab, i) => tab.goto(`${url}?${new URLSearchParams({ key: KEYS[i] })}`));
    await tabs[0].evaluate(`${script}; window.updates = [];
      new Promise((resolve) => follow('agent/b/follow', (update) => resolve(updates.push(update))))`);
    const pending = inAll((tab) => response(tab, '/ask', 202));
    await inAll((tab, i) => submit(tab, `count tab ${i}`));
    await inAll((tab, i) => shows(tab, '#approve:not([hidden])', `Run the tool with: tab ${i}`));
    await inAll(markLine);
    await page.goto(`${url}_tepui#/entity?kind=agent&key=a/../b`);
    await sees('count tab 1', 'promise Ask');
    await (await page.waitForSelector('[aria-label=Method]')).select('lines');
    await press('Call');
    await sees('Reply at');
    await pending;

    await Promise.all([inAll((tab) => response(tab, '/follow', 502, 503)), until('kill the agent')]);
    await inAll((tab) => shows(tab, '#connection', 'Connecting…'));
    await inAll((tab) => tab.$eval('#approve', (button) => button.click()));
    const [replies] = await Promise.all([inAll((tab) => response(tab, '/ask', 200, 409)), until('start the agent')]);
    const answer = 'This conversation has 3 lines, and the last one is: 2 words';
    const lines = (/** @type {number} */ i) => [`count tab ${i}`, `I need a tool for that. TOOL:tab ${i}`, '2 words', answer];
    await inAll(async (tab, i) => {
      assert.equal(await replies[i].json(), answer);
      await shows(tab, '#lines li', answer);
      await shows(tab, '#connection', '');
      assert.deepEqual(await texts(tab, '#lines li, #status'), [...lines(i), '']);
      assert.ok(await tab.$('.kept'), 'the agent has resumed at its position');
    });
    await tabs[0].waitForFunction((answer) => JSON.stringify(window.updates).includes(answer), { polling: 100 }, answer);
    const updates = await tabs[0].evaluate(() => window.updates);
    assert.deepEqual(updates.flatMap(({ value }) => value.Line ?? []), lines(0));
    assert.equal(updates.filter(({ is_resumed }) => is_resumed === false).length, 1);
    await sees(answer);
  }

  return {
    /** Uses both examples in ten tabs, through a restart of each. */
    async proxied() {
      const [chatAddress, agentAddress, token, script] = words;
      tabs.push(...await Promise.all(KEYS.map(() => page.browser().newPage())));
      for (const tab of tabs) {
        tab.setDefaultTimeout(page.getDefaultTimeout());
        tab.on('pageerror', (error) => errors.push(error.stack));
      }
      await page.bringToFront();
      await chat(`https://${chatAddress}/`, token);
      await agent(`https://${agentAddress}/app/`, script);
    },

    /** nginx serves the agent below `/app/` with decoded paths, and the shop, whose own address is in `words`. */
    async nginxDefaults() {
      for (const key of LIKE_B) {
        await page.goto(`${base}app/?${new URLSearchParams({ key })}`);
        const [refusal] = await Promise.all([page.waitForResponse((it) => it.url().endsWith('/ask')), submit(page, key)]);
        assert.equal(refusal.status(), 400, key);
        await sees('proxy');
      }
      await page.goto(`${base}app/?key=b`);
      await submit(page, 'hello');
      await shows(page, '#lines li', 'This conversation has 1 lines, and the last one is: hello');

      /** @param {string} path @param {object} body */
      const call = async (path, body) => (await fetch(`http://${words[0]}/${path}`, { method: 'POST', body: JSON.stringify(body) })).json();
      await call('stock/pear/restock', { quantity: 1 });
      await call('cart/ada/add', { article: 'pear', quantity: 1 });
      const order = await call('cart/ada/checkout', { address: 'here' });
      await page.evaluate((order) => {
        new EventSource(`/live/${order}`).onmessage = ({ data }) => document.body.append(`The order is ${data}`);
      }, order);
      await sees('The order is "');
      assert.equal(await statusOf(page, `/order/${order}`), 403);
    },
  };
}
