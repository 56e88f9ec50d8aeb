// @ts-check
/** @file What one entity will do, from the store, and what it has done, from the memory of all hosts. */
import { confirm, h, quiet, table } from './elements.js';
import { amount, clock, duration, whole } from './format.js';
import { follow, ofHost, read, send } from './server.js';

/**
 * @typedef {{kind: string, key: string}} Name
 * @typedef {{what: string, id: string, name: string | null, method: string, other: string | null,
 *   due_ms: number | null, attempts: number}} Pending
 * @typedef {{at_ms: number, method: string, cause: string, of?: string | number, duration_us: number,
 *   error: string | null}} Happened
 * @typedef {{entries: Happened[], since_ms: number, subscribers: number}} HostHistory
 */

const PAUSE_MS = 1000;
/** Maximum number of entries of the history that are shown. */
const ENTRIES = 200;

/** @param {Pending} row */
function when({ what, due_ms, attempts }) {
  if (what === 'task') return attempts ? `attempt ${attempts} has begun` : 'waits for a machine';
  if (what === 'queued') return 'waits for a permit';
  if (due_ms === null) return what === 'step' ? `attempt ${attempts}` : 'now';
  const left = due_ms - Date.now();
  return left > 0 ? `${what === 'promise' ? 'times out ' : ''}in ${duration(left)}` : 'now';
}

/** @param {Element} element @param {import('./server.js').Visit} visit @param {Name} entity */
export function followPending(element, { program, signal }, entity) {
  const drop = (/** @type {Pending} */ { what, id, name, method }) => h('button', {
    'data-row': id,
    onclick: () => confirm(what === 'task' ? `Drop the task ${name ?? 'without a name'}?` : `Drop the promise of ${method}?`,
      h('p', {}, what === 'task' ? 'It is stopped within seconds and does not run again. The method that waits for its exit, if any, is never called.'
        : 'Its caller gets the error of a timeout, within seconds.'),
      'Drop', () => send(`entities/drop-${what}`, { ...entity, id }, 'POST')),
  }, 'Drop…');
  follow(element, signal, PAUSE_MS, async () => {
    /** @type {{rows: Pending[], has_more: boolean}} */
    const { rows, has_more } = await read('entities/pending', entity);
    if (!rows.length) return quiet('It has no timer, step, task, promise or post, except for posts that wait for a subscriber to disconnect.');
    const cells = (/** @type {Pending} */ row) => [
      row.what === 'task' ? 'task' : `${row.what === 'queued' ? 'step' : row.what} ${row.method}`, row.name && h('bdi', {}, row.name),
      row.other && h('bdi', {}, `${{ post: 'from', task: 'on' }[row.what] ?? 'to'} ${row.other}`), when(row),
      (row.what === 'promise' || (row.what === 'task' && row.attempts > 0)) && program().may_change && drop(row),
    ];
    return [table(['Work', 'Name', 'Where', 'When', ''], rows.map(cells)), has_more && quiet('Only some of the work is shown.')];
  });
}

/** Returns the entries of all hosts since the last deletion, the latest first. @param {HostHistory[]} histories */
function merged(histories) {
  const all = histories.flatMap(({ entries }) => entries).sort((a, b) => b.at_ms - a.at_ms);
  const deletion = all.findIndex(({ cause }) => cause === 'deletion');
  return all.slice(0, Math.min(ENTRIES, deletion < 0 ? all.length : deletion + 1));
}

/** @param {Element} element @param {import('./server.js').Visit} visit @param {Name} entity */
export function followHistory(element, { program, signal }, entity) {
  follow(element, signal, PAUSE_MS, async () => {
    const { hosts } = program();
    /** @type {(HostHistory | null)[]} */
    const answers = await Promise.all(hosts.map((host) => read(ofHost(host, 'entities/history'), entity).catch(() => null)));
    const histories = answers.filter((answer) => answer !== null);
    const subscribers = histories.reduce((sum, history) => sum + history.subscribers, 0);
    // The replies of tasks and steps are stored as due timers, so a host cannot tell them apart.
    const cells = (/** @type {Happened} */ { at_ms, method, cause, of, duration_us, error }) => [
      clock(at_ms), method, h('bdi', {}, of === undefined ? cause.replace('timer', 'reply or timer') : `${cause} ${cause === 'post' ? 'from ' : ''}${of}`),
      `${amount(duration_us / 1000)} ms`, error === null ? 'succeeded' : h('bdi.error', {}, error),
    ];
    const since = hosts.map(({ hostname }, i) => (answers[i] ? `${hostname} since ${clock(answers[i].since_ms)}` : `${hostname} does not answer`));
    const entries = merged(histories);
    return [
      subscribers > 0 && h('p', {}, `Subscribers: ${whole(subscribers)}`),
      entries.length ? table(['Time', 'Method', 'Cause', '#Duration', 'Outcome'], entries.map(cells)) : quiet('The running hosts have no history of this entity.'),
      quiet(`Hosts keep commits, errors and attempts in their memory: ${since.join('; ')}.`),
    ];
  });
}
