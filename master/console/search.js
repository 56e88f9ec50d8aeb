// @ts-check
/** @file The search field for programs, services, jobs, frameworks, machines and tasks, by any part of a name or id. */
import { agentName, agents, facts, frameworks, requestTasks, shownRole, tasks, totals } from './cluster.js';
import { bdi, h, show } from './dom.js';
import { taskPath } from './links.js';
import { itemPath } from './problems.js';
import { programPath } from './programs.js';
import { mayOperate } from './rights.js';
import { actionsOf, allItems } from './schedulers.js';
import { isLive, stateWord } from './states.js';
import { path, ranked } from './words.js';

/** @typedef {import('./words.js').Hit & {run?: () => void}} Hit `run`: a command, in place of a page. */

/** Returns the words for a role after those of a result, if the user sees several. @param {string} role */
const inRole = (role) => (shownRole(role) ? `, role ${role}` : '');

/** Returns commands such as `restart checkout` and `drain n2`. @param {string} text @param {() => void} again @returns {(Hit & {run: () => void})[]} */
function commandsFor(text, again) {
  const [, verb, name] = /^([a-z]{3,}) +(\S.*)$/.exec(text.trim().toLowerCase()) ?? [];
  if (!verb) return [];
  const hit = (/** @type {string} */ word, /** @type {string} */ on, /** @type {() => void} */ run, role = '') => ({ order: 0, name: `${word.replace('…', '')} ${on}`, id: '', what: `command${inRole(role)}`, href: location.hash || '#/', run });
  const items = allItems(again).items.filter((item) => item.name.toLowerCase().includes(name)).slice(0, HITS_MAX);
  const machines = verb === 'drain' && mayOperate() ? [...agents.values()].filter(({ hostname }) => hostname.toLowerCase().includes(name)).slice(0, HITS_MAX) : [];
  return [
    ...items.flatMap((item) => actionsOf(item, again).filter(([word]) => word.toLowerCase().startsWith(verb)).map(([word, run]) => hit(word, item.name, run, item.role))),
    ...machines.map((agent) => hit('Drain', agentName(agent.id), () => import('./machines.js').then(({ drain }) => drain(agent)))),
  ];
}

/** Returns links to the entity `KIND/KEY` in each program. @param {string} text @returns {Hit[]} */
function entityHits(text) {
  const [, kind, key] = /^(\w+)\/(.+)$/.exec(text.trim()) ?? [];
  return (kind ? facts?.programs ?? [] : []).slice(0, HITS_MAX).map((program) => ({
    order: 0, name: text.trim(), id: '', what: `open as an entity of ${program.name}${inRole(program.role)}`, href: `${programPath(program)}#/entity?${new URLSearchParams({ kind, key })}`,
  }));
}

/** Maximum number of objects of a command. */
const HITS_MAX = 6;

/** Kinds of results in their order. @type {Record<import('./items.js').Kind, string>} */
const ITEMS = { service: 'service', job: 'job', cron: 'scheduled job' };

/** Time without typing after which the master is asked for names of a large cluster. */
const TYPED_MS = 300;
/** The text of the last search. */
let sought = '';

/** Returns whether all matches are known. Of a large cluster, the master returns them when the user has typed the text. @param {string} text @param {number} known Number of matches. */
function isFound(text, known) {
  const isTyped = sought === text;
  sought = text;
  return totals ? isTyped && requestTasks('', '', text).arrived : known > 0 || requestTasks('').arrived;
}

/** @param {string} text @param {() => void} again Called when there may be more. @returns {Hit[]} */
function find(text, again) {
  if (!text.trim()) return [];
  /** @type {Hit[]} */
  const all = allItems(again).items.map((item) => ({ order: 0, name: item.name, id: item.id, what: `${ITEMS[item.kind]}, ${item.standing.word}${inRole(item.role)}`, href: itemPath(item) }));
  for (const one of facts?.programs ?? []) all.push({ order: -1, name: one.name, id: one.group, what: `program, ${one.health}${inRole(one.role)}`, href: programPath(one) });
  for (const one of frameworks.values()) all.push({ order: one.ended ? 4 : 1, name: one.name, id: one.id, what: `${one.ended ? 'ended ' : ''}framework${inRole(one.roles.join(', '))}`, href: path('framework', one.id) });
  for (const one of agents.values()) all.push({ order: 1, name: one.hostname, id: `${one.id} ${one.address}`, what: 'machine', href: path('machine', one.id) });
  for (const one of facts?.missing_agents ?? []) if (!agents.has(one.id)) all.push({ order: 1, name: one.hostname, id: one.id, what: 'missing machine', href: path('machine', one.id) });
  for (const one of tasks.values()) all.push({ order: isLive(one) ? 2 : 3, name: one.name, id: one.id, what: `${stateWord(one.state)} on ${agentName(one.agent)}${inRole(one.role)}`, href: taskPath(one) });
  const found = [...commandsFor(text, again), ...ranked(text, all), ...entityHits(text)];
  if (!isFound(text.trim(), found.length)) setTimeout(again, totals ? TYPED_MS : 1000);
  return found;
}

/** Adds the field to the head of the page. @param {Element} place */
export function searching(place) {
  /** @type {Hit[]} */
  let hits = [];
  let at = 0;
  const list = h('ul', { role: 'listbox', id: 'hits', hidden: true });
  const draw = () => {
    list.hidden = !field.value.trim();
    field.setAttribute('aria-expanded', String(!list.hidden));
    show(list, hits.length ? hits.map((hit, i) => h('li', { role: 'option', 'aria-selected': String(i === at) },
      h('a', { href: hit.href, tabindex: -1, onclick: () => (close(), hit.run?.()) }, h('b', {}, bdi(hit.name)), h('span', {}, hit.what), h('small.id', {}, bdi(hit.id))))) : h('li.quiet', {}, 'No matches'));
  };
  const close = () => {
    field.value = '';
    field.blur();
    draw();
  };
  const seek = () => {
    hits = find(field.value, () => field.value && seek());
    at = Math.min(at, Math.max(hits.length - 1, 0));
    draw();
  };
  const field = h('input', {
    type: 'search', placeholder: 'Find a service, job, machine or task', 'aria-label': 'Find a service, job, machine or task', role: 'combobox', 'aria-controls': 'hits', 'aria-expanded': 'false', autocomplete: 'off', spellcheck: 'false',
    oninput: () => {
      at = 0;
      seek();
    },
    onkeydown: (/** @type {KeyboardEvent} */ event) => {
      const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (step && hits.length) {
        at = (at + step + hits.length) % hits.length;
        event.preventDefault();
        draw();
      } else if (event.key === 'Enter' && hits[at]) {
        event.preventDefault(); // it would press a button of the dialog that a command opens
        const { href, run } = hits[at];
        close();
        if (run) run();
        else location.assign(href);
      } else if (event.key === 'Escape') close();
    },
  });
  document.addEventListener('pointerdown', (event) => {
    if (!place.contains(/** @type {Node} */ (event.target))) list.hidden = true;
  });
  show(place, field, h('kbd', { 'aria-hidden': 'true' }, '/'), list);
  return field;
}
