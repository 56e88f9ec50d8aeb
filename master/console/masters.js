// @ts-check
/** @file Masters: the leader, the state of each log replica, and the log file of the leader. */
import { json } from './api.js';
import { facts } from './cluster.js';
import { Looks, h, heading, since } from './dom.js';
import { Log } from './logs.js';
import { masterList } from './replicas.js';
import { isOperator } from './rights.js';
import { path, whole } from './words.js';

/** @typedef {import('./replicas.js').Master} Master */

const LOOK_MS = 3000;
/** Virtual path of the leader's log file. */
const FILE = '/master/log';
/** State of a replica that does not lead. @type {Record<string, string>} */
const STATES = { empty: 'empty', starting: 'starting', recovering: 'recovering its log', voting: 'follower', repairing: 'repairing its log' };

/** @type {Log | null} */
let log = null;
const looks = new Looks(LOOK_MS);

/** Cancels the requests of this view. */
export function leave() {
  looks.end();
  log?.stop();
  log = null;
}

/** @param {() => void} redraw @param {URLSearchParams} query */
function begin(redraw, query) {
  looks.begin('masters', async () => redraw());
  if (log) return;
  json('files/debug').then((files) => {
    if (!looks.shown || log || !files[FILE]) return;
    log = new Log([{ label: '', place: (page, query) => `${page}?${new URLSearchParams(Object.entries(query).map(([k, v]) => [k, String(v)]))}`, path: FILE, name: 'master.log', here: {} }], query);
    log.element.setAttribute('data-key', 'log');
    redraw();
  }, () => {});
}

/** @param {Master} master @param {number} furthest */
function row(master, furthest) {
  const { replica } = master;
  const behind = furthest - (replica?.commit ?? 0);
  const state = !replica ? 'down' : master.leads ? 'leader' : STATES[replica.status] ?? replica.status;
  const trouble = [replica ? '' : 'It does not answer', replica?.full ? 'Its disk is full' : '', replica?.damaged ? 'Part of its log is damaged' : ''].filter(Boolean).join('. ');
  return h('tr', { 'data-key': master.address },
    h('td', {}, h('b', {}, master.name || master.address), master.name && master.name !== master.address ? h('small.id', {}, master.address) : null),
    h('td', {}, h('span.pill', { class: !replica || trouble ? 'bad' : master.leads ? 'good' : replica.status === 'voting' ? 'done' : 'warn' }, state)),
    h('td', {}, replica ? [`entry ${whole(replica.commit)}`, h('span.quiet', {}, behind > 0 ? `, ${whole(behind)} behind` : ', up to date')] : '–'),
    h('td.why', {}, trouble));
}

/** @param {string[]} _ @param {() => void} redraw @param {URLSearchParams} query */
export function masters(_, redraw, query) {
  if (!looks.shown) begin(redraw, query);
  log?.show(query);
  const all = masterList(redraw) ?? [];
  const furthest = Math.max(0, ...all.map(({ replica }) => replica?.commit ?? 0));
  const there = all.filter(({ replica }) => replica).length;
  const quorum = Math.floor(all.length / 2) + 1;
  const master = facts?.master;
  return [
    heading('Cluster', h('span.push'), h('a.button', { href: path('shares') }, 'Quotas'), isOperator() ? h('a.button', { href: path('actors') }, 'Actors') : null),
    master ? h('p', {}, h('b', {}, master.hostname === master.address.split(':')[0] ? master.address : `${master.hostname} (${master.address})`), ' has been the leader for ', since(facts?.started_ms ?? 0), `, tepui ${master.version} `, h('code.id', {}, master.id)) : null,
    all.length ? [
      h('p', { class: there > quorum || there === all.length ? 'quiet' : 'reason bad' }, `${there} of ${all.length} up, quorum is ${quorum}${there < all.length && there === quorum ? ': if one more fails, there is no leader' : ''}`),
      h('table', {}, h('thead', {}, h('tr', {}, ['Master', 'State', 'Replicated log', 'Problem'].map((word) => h('th', {}, word)))), h('tbody', {}, all.map((one) => row(one, furthest)))),
    ] : isOperator() && h('p.quiet', {}, 'This is the only master, or the masters use ZooKeeper. ', h('code', {}, 'tepui master --masters=host1,host2,host3'), ' starts one of several masters with a common log.'),
    (log || isOperator()) && h('h2', {}, 'Log file of the leader'),
    log ? log.element : isOperator() && h('p.quiet', {}, 'To show the log file here, start the master with ', h('code', {}, '--external-log-file'), '.'),
  ];
}
