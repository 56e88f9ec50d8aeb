// @ts-check
/** @file Actors: the processes of a node, as in `tepui top`. */
import { atAgent, json } from './api.js';
import { facts, frameworks, machineName } from './cluster.js';
import { Looks, choice, h, heading } from './dom.js';
import { bytes, lasting, number, path } from './words.js';

/** @typedef {{id: string, kind: string, state: string, mailbox: number, handled: number, busy_ns: number, age_s: number}} Actor */
/** @typedef {{at: number, numbers: Record<string, number>, actors: Actor[]}} Look */

const LOOK_MS = 2000;
const SHOWN = 50;
/** @typedef {'busy' | 'mailbox' | 'handled'} Sort */
/** @type {[Sort, string][]} */
const SORTS = [['busy', 'busiest'], ['mailbox', 'longest queue'], ['handled', 'most messages']];
/** @type {Look[]} The last two. */
let last = [];
/** @type {Sort} */
let sort = 'busy';
let problem = '';
const looks = new Looks(LOOK_MS);

export const leave = () => looks.end();

/** @param {Look} look @param {string} prefix */
const sum = (look, prefix) => Object.entries(look.numbers).reduce((all, [name, value]) => (name.startsWith(prefix) ? all + value : all), 0);

/** @param {string[]} node Nothing for the master, or `agent` or `scheduler` with an id. @param {() => void} redraw */
export function actors([where = '', id = ''], redraw) {
  /** @param {string} page @param {Record<string, string | number>} query */
  const page = (page, query) => {
    if (where === 'agent') return atAgent(id, page, query);
    const asked = new URLSearchParams(Object.entries(query).map(([name, value]) => [name, String(value)]));
    return `${where === 'scheduler' ? `schedulers/${encodeURIComponent(id)}/` : ''}${page}?${asked}`;
  };
  looks.begin(`${where}/${id}`, async () => {
    try {
      const numbers = await json(page('metrics/snapshot', { prefix: 'libproc/', timeout: '1secs' }));
      last = [...last.slice(-1), { at: Date.now(), numbers, actors: await json(page('processes', { sort, limit: 200 })) }];
      problem = '';
    } catch (error) {
      problem = /** @type {Error} */ (error).message;
    }
    redraw();
  }, () => (last = []));
  const name = where === 'agent' ? machineName(id) : where === 'scheduler' ? frameworks.get(id)?.name ?? id : facts?.master.address;
  const [now, before] = [last.at(-1), last.length > 1 ? last[0] : undefined];
  const head = [h('p.path', {}, where === 'agent' ? h('a', { href: path('machine', id) }, name) : where ? h('a', { href: path('framework', id) }, name) : h('a', { href: path('masters') }, 'Cluster'), ' /'),
    heading(['Actors of ', name]), problem ? h('p.problem', {}, problem) : null];
  if (!now) return [head, problem ? null : h('p.quiet', {}, 'Asking the node…')];
  const seconds = before ? (now.at - before.at) / 1000 : 0;
  const rate = (/** @type {string} */ prefix) => (before ? Math.max(0, sum(now, prefix) - sum(before, prefix)) / seconds : 0);
  const workers = Object.keys(now.numbers).filter((one) => one.startsWith('libproc/workers/queue/')).length || 1;
  const known = new Map(before?.actors.map((one) => [one.id, one]));
  const rows = now.actors.map((one) => {
    const was = known.get(one.id);
    const fresh = !was || was.handled > one.handled; // another process may have the id by now
    return { one, mailbox: one.mailbox, busy: fresh ? 0 : (one.busy_ns - was.busy_ns) / seconds / 1e7, handled: fresh ? 0 : (one.handled - was.handled) / seconds };
  }).sort((a, b) => b[sort] - a[sort] || b.one.busy_ns - a.one.busy_ns).slice(0, SHOWN);
  const busy = Math.round((100 * rate('libproc/workers/busy_seconds/')) / workers);
  return [head,
    h('p', {}, `${number(now.numbers['libproc/processes'] ?? 0)} processes on ${workers} ${workers === 1 ? 'worker' : 'workers'}, ${busy} % busy · ${number(rate('libproc/letters_handled'))} messages/s · `,
      `${bytes(rate('libproc/bytes_received'))}/s in, ${bytes(rate('libproc/bytes_sent'))}/s out · ${bytes(now.numbers['libproc/memory_resident_bytes'] ?? 0)} of memory · up for ${lasting(1000 * (now.numbers['libproc/uptime_seconds'] ?? 0))}`),
    h('div.tools', {}, choice(SORTS.map(([one, word]) => [word, sort === one, () => ((sort = one), redraw())]))),
    h('table', {}, h('thead', {}, h('tr', {}, ['Actor', 'Busy', 'Messages/s', 'Queue', 'Handled', 'Age'].map((word) => h('th', {}, word)))),
      h('tbody', {}, rows.map((row) => h('tr', { 'data-key': row.one.id }, h('td', {}, h('b', {}, row.one.id), h('small.id', {}, row.one.kind)), h('td', { 'data-name': 'busy' }, before ? `${number(row.busy)} %` : '–'),
        h('td', { 'data-name': 'messages/s' }, before ? number(row.handled) : '–'), h('td', { 'data-name': 'queue' }, number(row.mailbox)), h('td', { 'data-name': 'handled' }, number(row.one.handled)), h('td', {}, lasting(1000 * row.one.age_s))))))];
}
