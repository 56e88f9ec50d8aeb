// @ts-check
/** @file The spawned actors of a run, on the page of its framework. */
import { json } from './api.js';
import { Looks, bdi, h } from './dom.js';
import { count, number, path } from './words.js';

/**
 * @typedef {{hosts: {number: number, hostname: string}[], running: Record<string, number>, waiting: Record<string, number>, restarts: number}} Run
 * @typedef {{number: number, kind: string, state: string, host: number | null, restarts: number, waits_for: string | null}} Spawned
 */

const looks = new Looks(2000);
/** The last answers, or the reason why there are none. @type {[Run, Spawned[]] | string} */
let known = '';

export const leaveRun = () => looks.end();

/** @param {Record<string, number>} kinds */
const total = (kinds) => Object.values(kinds).reduce((all, some) => all + some, 0);

/** Shows the actors of a run. @param {string} id Of its framework. @param {() => void} redraw */
export function spawnedActors(id, redraw) {
  const page = `console/run?framework=${encodeURIComponent(id)}`;
  looks.begin(id, async () => {
    const answers = await Promise.all([json(page), json(`${page}&from=0`)]).catch((/** @type {Error} */ error) => error.message);
    if (looks.shown === id) known = answers;
    redraw();
  }, () => (known = 'Asking the run…'));
  if (typeof known === 'string') return [h('h2', {}, 'Actors'), h('p.quiet', {}, known)];
  const [{ hosts, running, waiting, restarts }, actors] = known;
  const machines = new Map(hosts.map((host) => [host.number, host.hostname]));
  const row = (/** @type {Spawned} */ actor) => h('tr', { 'data-key': `actor/${actor.number}` },
    h('td', {}, h('b', {}, bdi(`${actor.kind}-${actor.number}`))),
    h('td', {}, bdi(actor.waits_for ? `${actor.state}: ${actor.waits_for}` : actor.state)),
    h('td', {}, actor.host === null ? '–' : h('a', { href: path('task', id, `host-${actor.host}`) }, bdi(`host ${actor.host} on ${machines.get(actor.host) ?? '–'}`))),
    h('td', { 'data-name': 'restarts' }, number(actor.restarts)));
  const isPart = actors.length < total(running) + total(waiting);
  return [h('h2', {}, 'Actors'),
    h('p.quiet', {}, `${number(total(running))} running · ${number(total(waiting))} waiting · ${count(restarts, 'restart')}${isPart ? ` · the first ${actors.length} are listed` : ''}`),
    h('table', {}, h('thead', {}, h('tr', {}, ['Actor', 'State', 'Host', 'Restarts'].map((word) => h('th', {}, word)))), h('tbody', {}, actors.map(row)))];
}
