// Journeys through the pages of the examples `chat` and `agent`. `journeys.mjs` runs them.
import assert from 'node:assert/strict';

/** @typedef {import('puppeteer-core').Page} Page */

/** A text that must not become an element. */
const MARKUP = '<img src=x onerror=document.title=1>';
/** Number of lines that a new page of the chat loads. */
const HISTORY = 200;

/** @param {Page} tab @param {string} selector @returns {Promise<string[]>} */
export const texts = (tab, selector) => tab.$$eval(selector, (all) => all.map(({ textContent }) => textContent));

/** Waits until an element has exactly this text. @param {Page} tab @param {string} selector @param {string} text */
export async function shows(tab, selector, text) {
  const has = (selector, text) => [...document.querySelectorAll(selector)].some((one) => one.textContent === text);
  await tab.waitForFunction(has, { polling: 'mutation' }, selector, text).catch(async (cause) => {
    throw new Error(`${selector} is not "${text}" in ${await tab.evaluate(() => document.body.innerText)}`, { cause });
  });
}

/** Types into the only input, and submits it. @param {Page} tab @param {string} text */
const submit = (tab, text) => tab.type('input', `${text}\n`);

/**
 * @param {{page: Page, base: string, errors: string[], sees: (...texts: string[]) => Promise<void>,
 *   press: (text: string, kind?: string) => Promise<void>, until: (what: string) => Promise<void>,
 *   picture: (name: string, tab?: Page) => Promise<void>}} rig
 */
export function exampleJourneys({ page, base, errors, sees, press, until, picture }) {
  /** Opens the example in a window of its own. @param {Record<string, string>} query @returns {Promise<Page>} */
  async function open(query) {
    const tab = await (await page.browser().createBrowserContext()).newPage();
    tab.setDefaultTimeout(page.getDefaultTimeout());
    tab.on('pageerror', (error) => errors.push(error.stack));
    await tab.goto(`${base}?${new URLSearchParams(query)}`);
    return tab;
  }

  return {
    /** Two users chat while the host of their room is killed, and while the program is upgraded. */
    async chat() {
      const names = ['ada', `bob ${MARKUP}`];
      const tabs = [await open({ name: names[0] }), await open({ name: names[1] })];
      const allShow = (/** @type {string} */ selector, /** @type {string} */ text) =>
        Promise.all(tabs.map((tab) => shows(tab, selector, text)));
      /** The lines of each user, as the pages show them. @type {string[][]} */
      const said = [[], []];
      /** Each user sends a line, and waits until both pages show it. @param {string} text */
      const exchange = (text) => Promise.all(tabs.map(async (tab, i) => {
        const line = `${text} ${said[i].length}`;
        said[i].push(`${names[i]}: ${line}`);
        await submit(tab, line);
        await allShow('#lines li', `${names[i]}: ${line}`);
      }));
      /** Checks that both pages show both users, and each line once and in the same order. Returns the lines. */
      const compare = async () => {
        await allShow('#online', names.join(', '));
        await allShow('#status', '');
        const [lines, others] = await Promise.all(tabs.map((tab) => texts(tab, '#lines li')));
        assert.deepEqual(others, lines);
        assert.deepEqual(names.map((name) => lines.filter((line) => line.startsWith(`${name}: `))), said);
        return lines;
      };

      await allShow('#online', names.join(', '));
      await exchange(MARKUP);
      for (const change of ['kill', 'upgrade']) {
        let isDone = false;
        until(change).then(() => (isDone = true));
        while (!isDone) await exchange(`during the ${change}`);
        await exchange(`after the ${change}`);
        await compare();
      }
      const lines = await compare();
      await picture('room', tabs[0]);
      for (const tab of tabs) assert.deepEqual([await tab.$('img'), await tab.title()], [null, 'Chat']);

      // A connection that is still counted from before the changes would keep the user online.
      await tabs[1].close();
      await shows(tabs[0], '#online', names[0]);
      const late = await open({ name: 'cy' });
      await shows(late, '#online', 'ada, cy');
      assert.deepEqual(await texts(late, '#lines li'), lines.slice(-HISTORY));
      await tabs[0].close();
      await shows(late, '#online', 'cy');
    },

    /** A user approves a tool and cancels a question. An operator then drops the promise of another question. */
    async agent() {
      const user = await open({ key: 'ada' });
      await user.evaluate(() => {
        const draft = document.getElementById('draft');
        window.drafts = [];
        new MutationObserver(() => window.drafts.push(draft.textContent)).observe(draft, { childList: true });
      });
      /** Asks a question, and waits until its tool needs approval. @param {string} input */
      const count = async (input) => {
        await submit(user, `count ${input}`);
        await shows(user, '#approve:not([hidden])', `Run the tool with: ${input}`);
      };

      await count(MARKUP);
      const request = `I need a tool for that. TOOL:${MARKUP}`;
      const drafts = new Set((await user.evaluate(() => window.drafts)).filter(Boolean));
      assert.ok(drafts.size > 1 && [...drafts].every((draft) => request.startsWith(draft)), [...drafts].join('|'));
      await picture('tool', user);
      await user.click('#approve');
      const answer = 'This conversation has 3 lines, and the last one is: 3 words';
      await shows(user, '#lines li', answer);
      assert.deepEqual(await texts(user, '#lines li, #draft'), [`count ${MARKUP}`, request, '3 words', answer, '']);

      // The draft of this answer takes half a minute.
      await user.$eval('input', (input) => (input.value = 'a '.repeat(200)));
      await submit(user, '');
      await user.waitForSelector('#draft:not(:empty)');
      await user.click('#cancel');
      await shows(user, '#status', 'the question was cancelled');
      await shows(user, '#draft', '');
      await count('sheep');
      const later = (await texts(user, '#lines li')).slice(5);
      assert.deepEqual(later, ['count sheep', 'I need a tool for that. TOOL:sheep']);

      await page.goto(`${base}_tepui/#/entity?kind=agent&key=ada`);
      await sees('promise Ask', 'times out in 24 h', 'timer Cancel', 'deadline', 'Subscribers: 1');
      for (const method of ['Ask', 'Think', 'Approve', 'RunTool', 'Cancel']) await shows(page, 'td', method);
      await picture('entity');
      await press('Drop…');
      await press('Drop', 'dialog button');
      await shows(user, '#status', 'the question was cancelled');
      await page.waitForFunction(() => !document.body.innerText.includes('promise Ask'));
      assert.deepEqual([await user.$('img'), await page.$('img')], [null, null]);
      await user.close();
      await page.waitForFunction(() => !document.body.innerText.includes('Subscribers:'));
    },
  };
}
