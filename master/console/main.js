// @ts-check
/** @file The page: selects and draws views, handles keys, and signs in. */
import { isSignedIn, signInByName, signInWithToken, signOut } from './api.js';
import { facts, follow, link, onChange, start, tasks } from './cluster.js';
import { bdi, copy, h, kept, pointer, show } from './dom.js';
import { alarm, now } from './now.js';
import { signedIn } from './rights.js';
import { searching } from './search.js';
import { brief, lasting } from './words.js';

/** @typedef {(ids: string[], redraw: () => void, query: URLSearchParams) => any} View */

/** Loaded views. @type {Record<string, View>} */
const VIEWS = { '': now };
/** Modules of the other views. They are loaded after the first view. @type {Record<string, string>} */
const FILES = { work: 'work', framework: 'work', service: 'item', job: 'item', cron: 'item', task: 'task', machines: 'machines', machine: 'machines', changes: 'changes', shares: 'shares', masters: 'masters', actors: 'actors' };
/** Menu item of each view. @type {Record<string, string>} */
const UNDER = { framework: 'work', service: 'work', job: 'work', cron: 'work', task: 'work', machine: 'machines', actors: 'masters', shares: 'masters' };

/** Cancels the requests of the views in a file. @type {Record<string, (() => void) | undefined>} */
const LEAVE = {};

/** @param {string} view */
async function load(view) {
  const module = await import(`./${FILES[view]}.js`);
  VIEWS[view] = module[view];
  LEAVE[FILES[view]] = module.leave;
}

const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const main = byId('main');
/** Views in the menu: address and name. */
const PLACES = [...byId('nav').querySelectorAll('a')].map((link) => [link.hash.replace('#/', ''), link.text]);
let signing = false;

/** Returns the view and its arguments from the address. */
function place() {
  const [path, query = ''] = location.hash.replace(/^#\/?/, '').split('?');
  const [view, ...ids] = path.split('/').map((part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  });
  return { view, ids, query: new URLSearchParams(query) };
}

function draw() {
  const { view, ids, query } = place();
  const under = UNDER[view] ?? view;
  show(byId('cluster'), facts?.cluster ?? 'tepui');
  show(byId('link'), signing ? null : status());
  byId('link').className = link.up ? 'up' : 'down';
  // A tab that was hidden reconnects at once.
  const lost = link.known && !link.up && !link.why.startsWith('Paused');
  byId('offline').hidden = !lost;
  if (lost) show(byId('offline'), `No connection since ${brief(link.since)}. Trying again…${isSignedIn() ? ' Do not reload this page: it takes your sign-in to the next leader.' : ''}`);
  if (signing) return;
  if (!link.known) {
    if (link.why) show(main, h('p.quiet', {}, `${link.why} Trying again…`)); // until then, the content of the HTML page stays
    return;
  }
  if (FILES[view] && !VIEWS[view]) {
    load(view).then(draw, () => setTimeout(later, 1000)); // the master may have ended
    return;
  }
  document.title = `${PLACES.find(([path]) => path === under)?.[1] ?? ''} · ${facts?.cluster ?? 'tepui'}`;
  show(main, VIEWS[view]?.(ids, later, query) ?? h('p', {}, 'Page not found. ', h('a', { href: '#/' }, 'Open the overview')));
  // The overview is the first view, so its menu item shows the number of problems.
  const { count, look } = alarm(later);
  show(byId('nav'), PLACES.map(([path, name], i) => h('a', {
    href: `#/${path}`, 'aria-current': path === under ? 'page' : null, title: `Key ${i + 1}${!path && count ? `, problems: ${count}` : ''}`, 'data-count': !path && count ? count : null, class: !path && count ? look : '',
  }, name)));
  announce(count);
  if (scrollTarget !== null) {
    scrollTo(0, scrollTarget);
    main.querySelector('h1')?.focus({ preventScroll: true }); // screen readers read the name of the page
  }
  scrollTarget = null;
}

/** Minimum time between two announcements. */
const ANNOUNCE_MS = 60_000;
/** Number of problems in the last announcement, and its time. */
let announced = { count: 0, at: 0 };

/** Tells screen readers about new problems. @param {number} count */
function announce(count) {
  if (count > announced.count && Date.now() - announced.at > ANNOUNCE_MS) {
    show(byId('news'), `${count - announced.count} new ${count - announced.count === 1 ? 'problem' : 'problems'}`);
    announced = { count, at: Date.now() };
  } else announced.count = Math.min(announced.count, count);
}

/** Position to which the page is scrolled when a view is drawn for the first time. @type {number | null} */
let scrollTarget = null;

function status() {
  const out = isSignedIn() ? h('button.plain', { onclick: () => (signOut(), location.reload()) }, 'Sign out') : null;
  const only = facts?.read_only ? h('span.pill', { title: 'The master was started with --console-read-only' }, 'read-only') : null;
  const user = signedIn();
  const who = user && h('b.who', { title: `Signed in as ${user.who}: ${user.grants || 'no grants'}` }, bdi(user.who), user.roles ? [' ', h('small.role', {}, user.roles)] : null);
  return [only, link.up ? h('span.state', { title: 'Changes are shown as they happen' }, 'live') : h('span.state', { title: link.why }, link.known ? `offline for ${lasting(Date.now() - link.since)}` : 'connecting'), who, out];
}

let due = false;
let drawnAt = 0;
/** Time that the mouse must rest before changes are shown: nothing moves while the user aims at it. */
const AIM_MS = 400;
/** Maximum delay of changes by this. */
const AIM_MAX_MS = 3000;
/** Schedules a drawing. The pause grows with the size of the cluster. */
function later() {
  if (due) return;
  due = true;
  const pause = Math.min(2000, 100 + tasks.size / 20);
  const redraw = () => {
    const now = Date.now();
    if (now - pointer.movedAt < AIM_MS && now - drawnAt < AIM_MAX_MS) return setTimeout(redraw, AIM_MS / 4);
    due = false;
    drawnAt = now;
    draw();
  };
  setTimeout(redraw, Math.max(0, drawnAt + pause - Date.now()));
}
main.addEventListener('pointermove', ({ pointerType }) => pointerType === 'mouse' && (pointer.movedAt = Date.now()));
for (const event of ['pointerdown', 'click', 'keydown', 'input']) addEventListener(event, () => (pointer.movedAt = 0), true);

/** @param {{how: string, wrong: boolean, why: string}} challenge */
function signIn({ how, wrong, why }) {
  if (signing) return;
  signing = true;
  const byName = /^basic/i.test(how);
  const explains = !how || how.includes('invalid_token');
  const field = (/** @type {string} */ name, /** @type {string} */ word, /** @type {string} */ type) =>
    h('label', {}, word, h('input', { name, type, required: true, autocomplete: type === 'password' ? 'current-password' : 'username' }));
  const form = kept(h('form.card.signin', {
    'data-key': 'signin',
    onsubmit: (/** @type {SubmitEvent} */ event) => {
      event.preventDefault();
      const said = new FormData(/** @type {HTMLFormElement} */ (event.target));
      if (byName) signInByName(String(said.get('name')), String(said.get('secret')));
      else signInWithToken(String(said.get('token')));
      signing = false;
      show(main, h('p.quiet', {}, 'Asking the master…'));
      follow();
    },
  }, h('h1', {}, 'Sign in'),
  wrong ? h('p.problem', { role: 'alert' }, byName ? 'The name or the secret is wrong.' : explains ? why : 'The token is wrong.') : null,
  byName ? [h('p', {}, 'This master requires authentication.'), field('name', 'Name', 'text'), field('secret', 'Secret', 'password')]
    : [...(!explains ? [h('p', {}, 'Enter your access token, or the ID token of your login provider. An operator issues access tokens with:'), h('pre.command', {}, 'tepui admin token NAME'),
      h('p.quiet.small', {}, 'The token of the secret allows everything. Operators print it with ', h('code', {}, 'tepui keygen --http-token cluster.key'), '.')] : []), field('token', 'Token', 'password')],
  h('button.main', { type: 'submit' }, 'Sign in'), h('p.quiet.small', {}, 'You stay signed in until this tab is closed.')));
  signOut();
  show(byId('link'));
  show(main, form);
  form.querySelector('input').focus();
}

const field = searching(byId('search'));

addEventListener('signin', (event) => signIn(/** @type {CustomEvent} */ (event).detail));
// Views open at their top, and where they were left after going back.
history.scrollRestoration = 'manual';
let shownPath = location.hash.split('?')[0];
addEventListener('hashchange', () => {
  const { view } = place();
  for (const [file, leave] of Object.entries(LEAVE)) if (FILES[view] !== file) leave?.();
  const [before, after] = [shownPath, location.hash.split('?')[0]];
  shownPath = after;
  if (before !== after) scrollTarget = history.state?.top ?? 0;
  draw();
});
addEventListener('scrollend', () => scrollTarget === null && history.replaceState({ top: scrollY }, ''));

/** Name of the entry in the browser's storage that turns the shortcuts off. */
const KEYS_OFF = 'tepui.keys.off';

/** Moves the focus to the next or previous row. @param {number} by */
function stepRows(by) {
  const rows = [...main.querySelectorAll(':is(tbody tr, .problems summary, .machines > li, .changes li, .waits li):not(.problems li)')].filter((row) => /** @type {HTMLElement} */ (row).offsetParent && row.querySelector('a'));
  const at = rows.findIndex((row) => row.contains(document.activeElement));
  const next = rows[at < 0 ? (by > 0 ? 0 : rows.length - 1) : at + by];
  /** @type {HTMLElement | null | undefined} */ (next?.matches('summary') ? next : next?.querySelector('a'))?.focus();
}

addEventListener('keydown', (event) => {
  const { key } = event;
  const target = /** @type {HTMLElement} */ (event.target);
  if (event.ctrlKey || event.metaKey || event.altKey || target.matches('input, textarea, select') || document.querySelector('dialog')) return;
  if (key !== '?' && localStorage.getItem(KEYS_OFF)) return;
  const to = PLACES[Number(key) - 1];
  const control = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('[data-shortcut]')]).find((one) => one.dataset.shortcut === key && one.offsetParent);
  if (control) control.click();
  else if (key === '/') field.focus();
  else if (key === 'j' || key === 'k') stepRows(key === 'j' ? 1 : -1);
  else if (key === 'y') copy(location.href);
  else if (key === '?') import('./keys.js').then(({ help }) => help(KEYS_OFF));
  else if (to) location.hash = `#/${to[0]}`;
  else return;
  event.preventDefault();
});
let begun = false;
onChange(() => {
  if (begun || !link.known) return later();
  if (!facts) return; // loaded soon after, and needed for the list of problems
  begun = true;
  drawnAt = Date.now();
  draw(); // immediately, because the user waits for it
});
setInterval(later, 5000); // relative times
start();
addEventListener('load', () => setTimeout(() => Object.keys(FILES).forEach((view) => load(view).catch(() => {})), 1000));
