// Tests the console of a master in a real browser: node journeys.mjs JOURNEY ADDRESS [WORD…]
// Prints its progress on stdout. Where it waits for a change of the cluster, it reads a line from stdin.
// With the variables MEMBER and TOKEN, the user is a member of a team with this name and access token, and no operator.
import readline from 'node:readline';
import puppeteer from 'puppeteer-core';
import { exampleJourneys } from './examples.mjs';
import { pretend } from './pretended.mjs';
import { programJourneys } from './program.mjs';
import { proxyJourneys } from './proxies.mjs';

const PATIENCE = 120_000;
const WIDE = { width: 1280, height: 900 };
const PHONE = { width: 390, height: 844 };

const [journey, address, ...words] = process.argv.slice(2);
const browser = await puppeteer.launch({
  executablePath: process.env.BROWSER,
  args: ['--no-sandbox', '--disable-gpu', '--no-first-run', '--disable-component-update'],
  acceptInsecureCerts: journey === 'proxied', // its certificates are self-signed
});
const page = await browser.newPage();
page.setDefaultTimeout(PATIENCE);
await page.setViewport(WIDE);
/** @type {{MEMBER?: string, TOKEN?: string}} */
const { MEMBER: member, TOKEN: token } = process.env;
if (member) await page.evaluateOnNewDocument((token) => location.host && sessionStorage.setItem('tepui.authorization', `Bearer ${token}`), token);
const errors = [];
page.on('pageerror', (error) => errors.push(error.stack));

const base = `http://${address}/`;
/** Opens a view. A busy master may answer with an error: then the page is loaded again. */
const go = async (hash = '') => {
  while ((await page.goto(`${base}#/${hash}`))?.status() >= 500);
};
/** Waits until the page shows all of these. */
async function sees(...texts) {
  for (const text of texts) {
    await page.waitForFunction((text) => document.body?.innerText.includes(text), {}, text).catch(async () => {
      throw new Error(`${text} is not in ${await page.evaluate(() => `${location.href}\n${document.body.innerText}`)}`);
    });
  }
}
/** Waits until the page has no button with this text. @param {string} text */
const lacks = (text) => page.waitForFunction((text) => ![...document.querySelectorAll('button, .button')].some((one) => one.textContent === text), {}, text);
/** Clicks the last visible element with this text. Without a text, clicks the first one of its kind. */
const press = async (text, kind = 'a, button, summary') => {
  for (;;) {
    const found = await page.waitForFunction((text, kind) => {
      const visible = [...document.querySelectorAll(kind)].filter((one) => one.offsetParent);
      return text ? visible.findLast((one) => one.innerText.trim() === text) : visible[0];
    }, {}, text, kind);
    // An update of the page can replace or move the element before the click: then it is clicked again.
    await page.evaluate((text, kind) => {
      window.pressed = false;
      addEventListener('click', ({ target }) => {
        const hit = target.closest(kind);
        window.pressed = Boolean(hit) && (!text || hit.innerText.trim() === text);
      }, { capture: true, once: true });
    }, text, kind);
    const missed = await found.click().then(() => false, (error) => error);
    if (missed && !/detached|not clickable/.test(missed.message)) throw missed;
    // A click that leaves the page also removes the flag.
    if (!missed && (await page.evaluate(() => window.pressed).catch(() => true)) !== false) break;
  }
  // It closes when the request has succeeded. Until then, the page behind it cannot be used.
  if (kind.startsWith('dialog')) await page.waitForFunction(() => !document.querySelector('dialog'));
};
const type = async (label, text) => (await page.waitForSelector(`[aria-label="${label}"], input[name="${label}"]`)).type(text);
const lines = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
/** Asks the caller to change the cluster, and waits until that is done. */
const until = async (what) => {
  console.log(what);
  await lines.next();
};

/** Fails if the page is wider than a phone. With the variable PICTURES, saves it in that directory in both sizes and colors. */
async function picture(name, tab = page) {
  for (const size of [PHONE, WIDE]) {
    await tab.setViewport(size);
    if (await tab.evaluate(() => document.documentElement.scrollWidth > innerWidth)) throw new Error(`${name} is wider than ${size.width}`);
    for (const value of process.env.PICTURES ? ['dark', 'light'] : []) {
      await tab.emulateMediaFeatures([{ name: 'prefers-color-scheme', value }]);
      await tab.screenshot({ path: `${process.env.PICTURES}/${journey}-${name}-${size.width}-${value}.png`, fullPage: true });
    }
  }
}

const journeys = {
  ...programJourneys({ page, base, words, sees, lacks, press, type, until, picture }),
  ...exampleJourneys({ page, base, errors, sees, press, until, picture }),
  ...proxyJourneys({ page, base, words, errors, sees, press, type, until }),

  /** Finds the reason for a failure, opens a terminal next to another task, and drains a machine. */
  async night() {
    await go();
    await sees('down', 'shop/checkout', 'Needs 3.95 CPUs');
    const row = await page.waitForFunction(() => [...document.querySelectorAll('.problems summary')].find((one) => one.innerText.includes('shop/checkout')));
    await row.evaluate((summary) => summary.parentElement.open || summary.click()); // the first row opens by itself
    await sees('no <b>room</b> left');
    await press('View latest failure');
    // The log opens at the errors, and each line has a link.
    await sees('Events', 'Command exited with status 3', 'no <b>room</b> left', '2 errors', 'ERROR: pool exhausted', 'Show 21 lines');
    await page.$eval('.log .e .at', (link) => link.click());
    await page.waitForFunction(() => document.querySelector('.log .on')?.textContent === 'ERROR: pool exhausted\n' && location.hash.includes('file=stdout&at='));
    await press('Work');
    await sees('shop/front', 'running');
    await press('shop/front');
    await sees('Instances', 'Last output');
    await page.waitForFunction(() => document.querySelector('td .pill.good'));
    await press('', 'td a');
    await sees('Details', 'tick 3', 'tick 5');
    // Selected text stays while lines are added.
    const selected = await page.evaluate(() => {
      const line = document.querySelector('.log .line');
      getSelection().selectAllChildren(line);
      window.lines = document.querySelectorAll('.log .line').length;
      return getSelection().toString();
    });
    await page.waitForFunction(() => document.querySelectorAll('.log .line').length > window.lines + 3);
    const kept = await page.evaluate(() => getSelection().toString());
    if (!selected || kept !== selected) throw new Error(`selected ${selected}, and later ${kept}`);
    await type('Search the whole log', 'tick 3');
    await page.waitForFunction(() => document.querySelector('.log mark')?.textContent === 'tick 3' && location.hash.includes('find=tick+3'));
    await press('Terminal');
    await sees('A shell next to shop/front');
    await page.keyboard.type('stty size; echo $((6 * 7))-there');
    await page.keyboard.press('Enter');
    await sees('42-there');
    const before = await page.evaluate(() => document.querySelector('.terminal').innerText);
    await page.setViewport(PHONE);
    await page.waitForFunction(() => document.querySelector('.terminal').clientWidth < 400);
    // The terminal sends its new size at the end of the next frame.
    await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
    await page.keyboard.type('clear; stty size');
    await page.keyboard.press('Enter');
    const sizes = /^\d+ \d+$/gm;
    await page.waitForFunction((known) => /^\d+ \d+$/m.test(document.querySelector('.terminal').innerText) && !document.querySelector('.terminal').innerText.includes(known), {}, before.match(sizes)[0]);
    await page.keyboard.type('exit');
    await page.keyboard.press('Enter');
    await sees('The shell has ended.');
    for (const place of ['', 'work', 'service/shop/front', 'service/shop/checkout', 'service/shop/front?tab=definition', 'cron/nightly', 'machines', 'shares', 'masters', 'actors']) {
      await go(place);
      await page.waitForFunction(() => document.querySelector('main h1'));
      const over = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
      if (over > 0) throw new Error(`${place} is ${over} pixels wider than a phone`);
    }
    await page.setViewport(WIDE);
    await go('service/shop/big');
    await sees('Why it waits', 'Each task needs 3.95 CPUs', 'more free CPUs', 'What would help');
    await go('machines');
    if (member) {
      await page.waitForSelector('.machines a');
      await lacks('Add a machine');
    } else {
      await press('Add a machine');
      await sees('which other machines cannot reach');
    }
    await press('', '.machines a');
    await page.waitForFunction(() => document.activeElement?.matches('h1'));
    if (member) return lacks('Drain…');
    await press('Drain…');
    await sees('It gets no new tasks until it is reactivated');
    await page.$$eval('dialog [name=deadline]', ([input]) => input && (input.value = '0'));
    await press('', 'dialog .main');
    await sees('drained', 'No task is running.');
    await press('Reactivate');
    await press('Reactivate', 'dialog button');
    await page.waitForFunction(() => [...document.querySelectorAll('.title button')].some((one) => one.innerText === 'Drain…'));
  },

  /** Scales a service, runs a scheduled job, and searches for both a service and a task. */
  async work() {
    await go('work');
    await sees('shop/front', 'nightly');
    await press('shop/front');
    await press('Scale…');
    await page.$eval('dialog input', (input) => (input.value = '3'));
    await press('Scale', 'dialog button');
    await sees('running, 3 of 3');
    await press('Changes');
    await sees('Today', `${member ?? 'root'} scaled shop/front 2 → 3 instances`, ...(member ? [] : ['joined']));
    await press('shop/front');
    await press('Definition');
    await sees('echo tick', 'Health checks');
    await press('Edit…');
    await page.$eval('dialog textarea', (area) => (area.value = area.value.replace('"labels": {}', '"labels": {"team": "web"}')));
    await press('Save', 'dialog button');
    await sees('team=web');
    await press('Versions');
    await sees('current', 'instances 2 → 3', 'labels team none → web');
    await press('Logs');
    await sees('3 running tasks', 'tick 3');
    await go('cron/nightly');
    await press('Run now…');
    await press('Run', 'dialog button');
    await sees('1 succeeded');
    await press('Pause schedule');
    await sees('paused', `Paused by ${member ?? 'root'}`);
    await press('Resume schedule');
    await page.waitForFunction(() => !document.body.innerText.includes('Paused by'));
    await go();
    if (member) {
      await page.waitForSelector('.problems');
      await lacks('Mute…');
    } else {
      await press('Mute…');
      await press('Mute', 'dialog button');
      await sees('1 muted');
      await press('', '.folded summary');
      await press('Unmute');
      await page.waitForFunction(() => document.querySelector('.problems') && !document.body.innerText.includes('1 muted'));
    }
    await page.keyboard.press('/');
    await page.keyboard.type('front');
    await page.waitForFunction(() => document.querySelector('#hits [aria-selected=true] span')?.textContent.startsWith('service'));
    await page.keyboard.press('Enter');
    await sees('running, 3 of 3');
    await page.keyboard.press('/');
    await page.keyboard.type('restart front');
    await sees('command');
    await page.keyboard.press('Enter');
    await sees('Restart shop/front?');
    await press('Cancel', 'dialog button'); // keys have no effect until the dialog is gone
    await page.keyboard.press('l'); // the logs of the service
    await sees('3 running tasks');
    await page.keyboard.press('/');
    await page.keyboard.type('shop_front.');
    await sees('running on');
    await page.keyboard.press('Enter');
    await sees('Details');
  },

  /** Signs in to a master with a token, or with a name and a secret. */
  async signed() {
    const [wrong, ...right] = words;
    await go();
    await sees('Sign in');
    const say = async (...said) => {
      const names = said.length > 1 ? ['name', 'secret'] : ['token'];
      for (const [i, name] of names.entries()) await (await page.waitForSelector(`input[name=${name}]`)).type(said[i]);
      await press('Sign in', 'form button');
    };
    await say(...right.map(() => wrong));
    await page.waitForSelector('.signin .problem');
    await say(...right);
    await sees('All is well', 'live');
    await page.reload();
    await sees('All is well');
    await press('Sign out');
    await sees('Sign in');
  },

  /** Follows a failover while the page is open. */
  async failover() {
    // If a master ends before it has sent the scripts, the page is loaded again.
    let refused = 0;
    const refuse = (request) => (request.url().endsWith('/main.js') && !refused++ ? request.abort() : request.continue());
    await page.setRequestInterception(true);
    page.on('request', refuse);
    await go('masters');
    // On a busy machine, the leader can change while the page reloads itself.
    const retry = (response) => response.request().isNavigationRequest() && response.status() >= 500 && page.reload().catch(() => {});
    page.on('response', retry);
    await sees('leader', 'follower', 'up to date');
    page.off('response', retry);
    if (refused < 2) throw new Error('the scripts were not asked for again');
    page.off('request', refuse);
    await page.setRequestInterception(false);
    const before = page.url();
    await until(`at ${new URL(before).host}`);
    await page.waitForFunction((host) => location.host !== host, {}, new URL(before).host);
    await sees('live', 'It does not answer', 'leader');
    await press('Now');
    await sees('1 master down', 'no other master may fail');
  },

  /** Removes a machine that is lost. */
  async lost() {
    await go('machines');
    await page.waitForSelector('.machines a');
    await until('kill');
    await press('', '.machines .bad a');
    await sees('If the machine will not return, remove it');
    await press('Remove…');
    await sees('its agent cannot register again');
    await press('Remove', 'dialog button');
    await sees('removed', 'The master does not know this machine');
  },

  /** Shows 10,000 machines with 100,000 tasks that change all the time, and then a cluster of which the page knows only a part. */
  async crowd() {
    await page.goto(`http://${await pretend(words[0], 10_000, 100_000)}/`);
    await sees('100,000 tasks running on 10,000 machines');
    await press('Work');
    await press('shop 3');
    await sees('the first 300 of 10,000 tasks');
    await press('Machines');
    await page.waitForSelector('canvas');
    await page.hover('canvas');
    await sees('CPUs, ');
    await page.click('canvas');
    await sees('Running tasks');

    await page.goto(`http://${await pretend(words[0], 100_000, 2_000_000)}/`);
    await sees('1 task unhealthy', '2,000,000 tasks running on 100,000 machines', 'Search for the others by name');
    await page.keyboard.press('/');
    await page.keyboard.type('web.1234567');
    await sees('running on rack864-7');
    await page.keyboard.press('Enter');
    await sees('Details', 'Log');
    await press('Work');
    await press('shop 3');
    await sees('Only some of 200,000 tasks are listed');
    await press('Machines');
    await sees('the first 200 of 100,000 machines');
    await press('rack0-7');
    await sees('20 running');
  },

  /** Shows the status page of an agent. */
  async node() {
    await page.goto(base);
    await sees(...words);
  },
};

try {
  await journeys[journey]();
  if (errors.length) throw new Error(errors.join('\n'));
  console.log('arrived');
} catch (error) {
  if (process.env.PICTURES) await page.screenshot({ path: `${process.env.PICTURES}/${journey}.png` });
  console.error(error.stack);
  // The test panics with this line.
  console.log(`failed at ${error.stack.match(/\w+\.mjs:\d+/g)}: ${error.message.replaceAll('\n', ' | ')}`);
  process.exitCode = 1;
} finally {
  await browser.close();
  process.exit();
}
