// @ts-check
/** @file The hosts of the program, each with its memory, its processes and their mailboxes. */
import { facts, failure, h, quiet, table } from './elements.js';
import { bytes, duration, whole } from './format.js';
import { CONSOLE, follow, ofHost, read } from './server.js';

/** @typedef {{id: string, state: string, mailbox: number, handled: number, busy_ns: number}} Process */

const PAUSE_MS = 3000;
/** Number of processes that are shown for each host. */
const PROCESSES = 10;

/** Returns the processes with the fullest mailboxes, and then those with the most messages. @param {import('./server.js').Host} host */
async function readProcesses(host) {
  /** @type {Process[][]} */
  const [fullest, mostUsed] = await Promise.all(
    ['mailbox', 'handled'].map((sort) => read(ofHost(host, 'processes'), { sort, limit: String(PROCESSES) })),
  );
  const all = [...fullest.filter(({ mailbox }) => mailbox), ...mostUsed];
  return all.filter(({ id }, i) => all.findIndex((other) => other.id === id) === i).slice(0, PROCESSES);
}

/** @param {import('./server.js').Host} host @param {boolean} mayRead The ids of processes contain keys of entities. */
async function details(host, mayRead) {
  const [numbers, processes] = await Promise.all([
    read(ofHost(host, 'metrics/snapshot'), { prefix: 'libproc/', timeout: '1secs' }),
    mayRead ? readProcesses(host) : null,
  ]);
  const memory = numbers['libproc/memory_resident_bytes'];
  return [
    facts([
      ['Running for', duration(1000 * numbers['libproc/uptime_seconds'])],
      ['Processes', whole(numbers['libproc/processes'])],
      ['Memory', memory && bytes(memory)],
    ]),
    processes && table(['Process', 'State', '#Mailbox', '#Handled', '#Busy'], processes.map((process) => [
      h('bdi', {}, process.id), process.state, whole(process.mailbox), whole(process.handled), duration(process.busy_ns / 1e6),
    ])),
  ];
}

/** @param {import('./server.js').Program} program @param {import('./server.js').Host} host */
async function card({ summary, may_read }, host) {
  const task = summary && host.task_id && [summary.framework_id, host.task_id].map(encodeURIComponent).join('/');
  return h('section.card', {},
    h('div.row', {}, h('h3', {}, host.hostname), task && [
      h('span.quiet', {}, host.address), h('a', { href: `${CONSOLE}#/task/${task}` }, 'Log and task'),
    ]),
    await details(host, may_read).catch(failure));
}

/** @param {import('./server.js').Visit} visit */
export function hosts({ program, signal }) {
  const cards = h('div');
  follow(cards, signal, PAUSE_MS, async () => {
    const { hosts, summary, may_read } = program();
    const service = (/** @type {string} */ part, /** @type {string} */ text) =>
      summary && h('a', { href: `${CONSOLE}#/service${summary.group}/${part}?in=${encodeURIComponent(summary.framework_id)}` }, text);
    const sorted = hosts.toSorted((a, b) => `${a.hostname} ${a.address}`.localeCompare(`${b.hostname} ${b.address}`));
    return [
      summary && h('p', {}, 'Logs, scaling and restarts: ', service('hosts', 'the hosts'),
        !summary.has_database && [', ', service('store', 'the replicas of the store')]),
      hosts.length ? await Promise.all(sorted.map((host) => card(program(), host))) : quiet('No host is running.'),
      may_read && quiet('Each entity in memory is a process. Those with waiting messages are listed first, and then those that have handled the most.'),
    ];
  });
  return cards;
}
