// @ts-check
/** @file The frame of the page: the name and health of the program, the menu, and signing in. */
import { address, h, quiet, show } from './elements.js';
import { entities } from './entities.js';
import { entity } from './entity.js';
import { hosts } from './hosts.js';
import { overview } from './overview.js';
import { CONSOLE, IS_DEPLOYED, Refused, hasCredentials, read, signIn } from './server.js';
import { tasks } from './tasks.js';
import { versions } from './versions.js';
import { waiting } from './waiting.js';

/**
 * The views by their address: the item of the menu, whether they show data of entities, and their content.
 * @type {Record<string, [string, boolean, (visit: import('./server.js').Visit) => import('./elements.js').Content]>}
 */
const VIEWS = {
  '': ['Overview', false, overview],
  entities: ['Entities', true, entities],
  entity: ['Entities', true, entity],
  waiting: ['Waiting', true, waiting],
  tasks: ['Tasks', true, tasks],
  hosts: ['Hosts', false, hosts],
  versions: ['Versions', false, versions],
};
const PAUSE_MS = 2000;

const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
/** @type {import('./server.js').Program | null} */
let program = null;
let visit = new AbortController();

/** Ends the requests of the present view, and shows other content. @param {() => import('./elements.js').Content} content */
function replaceView(content) {
  visit.abort();
  visit = new AbortController();
  byId('main').replaceChildren(h('div', {}, content()));
}

function openView() {
  if (!program) return;
  const first = program;
  const [, name, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  const [item, hasData, view] = VIEWS[Object.hasOwn(VIEWS, name) ? name : ''];
  const menu = Object.entries(VIEWS).filter(([path]) => path !== 'entity' && (path !== 'versions' || first.role));
  show(byId('nav'), menu.map(([path, [word]]) => h('a', { href: address(path), 'aria-current': word === item && 'page' }, word)));
  replaceView(() => (hasData && !first.may_read
    ? quiet('Keys and data of entities are shown to users who may run tasks of this program: ', first.refusal)
    : view({ program: () => program ?? first, query: new URLSearchParams(query), signal: visit.signal })));
}

/** @param {import('./server.js').Program} program */
function showTitle({ name, role, summary, report }) {
  const health = (role ? summary : report)?.health ?? 'unknown';
  document.title = `${name}: ${health}`;
  show(byId('title'),
    role && h('a', { href: `${CONSOLE}#/work` }, 'Work /'),
    h('h1', {}, name),
    h(`span.health.${health}`, {}, health),
    role && role !== '*' && h('span.quiet', {}, `role ${role}`));
}

/** @param {Refused} refused */
function signInForm({ challenge, message }) {
  if (/^basic/i.test(challenge)) return h('p', {}, h('a', { href: CONSOLE }, 'Sign in to the console'), ', and choose the program under Work.');
  const token = h('input', { name: 'token', type: 'password', required: true, autocomplete: 'current-password' });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    signIn(token.value);
    replaceView(() => quiet('Loading…'));
    update();
  };
  const which = IS_DEPLOYED ? 'Access token' : 'TEPUI_TOKEN, or what tepui actors token prints';
  return h('form.card', { onsubmit }, h('h3', {}, 'Sign in'), hasCredentials() && h('p.error', { role: 'alert' }, message),
    h('label', {}, which, token), h('button.main', {}, 'Sign in'));
}

async function update() {
  try {
    const before = program;
    const now = (program = await read('program'));
    byId('offline').hidden = true;
    showTitle(now);
    if (before?.may_read !== now.may_read || before?.may_change !== now.may_change) openView();
  } catch (error) {
    if (error instanceof Refused && error.status === 401) {
      program = null;
      return replaceView(() => signInForm(error));
    }
    const hint = program?.role && !(error instanceof Refused) ? ' If another master leads now, reload the page.' : '';
    show(byId('offline'), /** @type {Error} */ (error).message, hint);
    byId('offline').hidden = false;
    if (program) showTitle({ ...program, summary: null, report: undefined });
    else show(byId('main'));
  }
  setTimeout(update, document.hidden ? 5 * PAUSE_MS : PAUSE_MS);
}

addEventListener('hashchange', openView);
update();
