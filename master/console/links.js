// @ts-check
/** @file Links within the page, and small elements that several views share. */
import { frameworks, machineName, shownRole } from './cluster.js';
import { bdi, h, since, when } from './dom.js';
import { publishedOf } from './reach.js';
import { hasFailed, isLive, isUnhealthy, stateLook, stateWord } from './states.js';
import { differences, hue, path, whole } from './words.js';

/** @typedef {import('./cluster.js').Task} Task */

/** Stores the settings of a view in the page's address, so that it can be shared. @param {Record<string, string>} change An empty value removes the setting. */
export function say(change) {
  const [path, query] = location.hash.split('?');
  const said = new URLSearchParams(query);
  for (const [name, value] of Object.entries(change)) {
    if (value) said.set(name, value);
    else said.delete(name);
  }
  history.replaceState(history.state, '', `${path || '#/'}${said.size ? `?${said}` : ''}`);
}

/** @param {Task} task */
export const taskPath = (task) => path('task', task.framework, task.id);

/** @param {Task} task @param {string} [text] */
export const taskLink = (task, text = task.name) => h('a', { href: taskPath(task) }, bdi(text));

/** @param {string} id */
export const frameworkLink = (id) => h('a', { href: path('framework', id) }, bdi(frameworks.get(id)?.name ?? id));

/** @param {string} id */
export const machineLink = (id) => h('a', { href: path('machine', id) }, bdi(machineName(id)));

/** Shows the role of something after its name, if the user sees several. @param {string | null | undefined} role */
export const roleTag = (role) => (shownRole(role) ? [' ', h('small.role', { title: 'Role' }, role)] : null);

/** Name in bars for the resources of tasks that the user may not see. */
export const OTHERS = 'other roles';

/** Returns the color of a part of a bar. @param {string} name */
export const hueOf = (name) => (name === OTHERS ? 'hue-others' : hue(name));

/** Maximum number of names in a legend. */
const LEGEND_MAX = 12;

/** Explains the colors of bars. @param {string[]} names */
export const legend = (names) => h('p.legend', {}, names.slice(0, LEGEND_MAX).map((name) => h('span', { 'data-key': name }, h('i', { class: hueOf(name) }), name === '*' ? 'default role' : name)));

/** Returns the state of a task as a label. @param {Task} task */
export const pill = (task) =>
  isUnhealthy(task) ? h('span.pill.bad', {}, 'unhealthy') : h('span.pill', { class: hasFailed(task) ? 'failed' : stateLook(task.state) }, stateWord(task.state));

/**
 * Returns how long a task has been in its state, or how long ago it ended. For an unhealthy task this is the time of the last health
 * check: the master does not keep earlier ones.
 * @param {Task} task
 */
export const age = (task) =>
  isUnhealthy(task) ? [since(task.since), ' or longer'] : isLive(task) ? since(task.since) : when(task.since);

/** Shows the fields that differ between two versions of a service. @param {any} before @param {any} after */
export const changedFields = (before, after) => differences(before, after).map(({ name, before, after }) => h('div.change', { 'data-key': name }, h('b', {}, name), ' ', h('del', {}, before), ' → ', h('ins', {}, after)));

/** Shows results as a row of marks, the latest last. Those of failures are higher. @param {{bad: boolean, title: string, href?: string}[]} all The latest first. */
export const results = (all) => h('span.results', { role: 'img', 'aria-label': `${all.filter(({ bad }) => !bad).length} of the last ${all.length} succeeded` },
  all.toReversed().map(({ bad, title, href }) => h(href ? 'a' : 'i', { class: bad ? 'bad' : '', title, href })));

/** Shows the numbers of tasks by state as a bar. @param {Task[]} some @param {Record<string, number>} [known] These numbers, if `some` are only a part of the tasks. */
export function stateBar(some, known) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  const add = (/** @type {string} */ look, /** @type {number} */ count) => counts.set(look, (counts.get(look) ?? 0) + count);
  const lookOf = (/** @type {string} */ state) => `${stateLook(state)} ${stateWord(state)}`;
  if (known) for (const [state, count] of Object.entries(known)) isLive({ state }) && add(lookOf(state), count);
  else for (const task of some) add(isUnhealthy(task) ? 'bad unhealthy' : lookOf(task.state), 1);
  const order = ['good', 'busy', 'warn', 'bad', 'done'];
  const parts = [...counts].sort(([a], [b]) => order.indexOf(a.split(' ')[0]) - order.indexOf(b.split(' ')[0]));
  const words = parts.map(([look, count]) => `${whole(count)} ${look.slice(look.indexOf(' ') + 1)}`);
  return h('div.states', { title: words.join(', ') },
    h('div.bar', { 'aria-hidden': 'true' }, parts.map(([look, count]) => h('i', { class: look.split(' ')[0], style: { 'flex-grow': count } }))),
    h('span', {}, words.join(', ') || 'no tasks'));
}

/** Shows the addresses at which a service is published. @param {any} app */
export const publishedLinks = (app) => publishedOf(app).map(({ text, url }, i) => [i ? ', ' : '', url ? h('a', { href: url, target: '_blank', rel: 'noreferrer' }, text) : text]);
