// @ts-check
/** @file The tasks of the program. Its store has the unfinished ones, and the master or a host their states and why they wait. */
import { entityLink, failure, h, quiet, table } from './elements.js';
import { CONSOLE, Refused, follow, ofHost, read } from './server.js';

/**
 * @typedef {{key: string, entity: string, name: string | null, attempts: number, hostname: string | null}} Stored
 * @typedef {{id: string, name: string, framework_id: string, slave_id: string, state: string, role: string}} Attempt
 * @typedef {{framework: string, role: string, name: string, waiting: number, summary: string,
 *   remedies: {text: string}[]}} Explanation
 * @typedef {{hasLauncher: boolean, attempts: Attempt[], reasons: Explanation[], machines: Map<string, string>}} Cluster
 * @typedef {{verdict: string, reason: string, stdout: string, stderr: string, stdout_bytes?: number, stderr_bytes?: number}} Exit
 * @typedef {{hint: string | null, ended: {entity: string, name: string | null, attempt: number, exit: Exit}[]}} Local
 */

const PAUSE_MS = 3000;
/** Numbers of the latest attempts that are read, and of the ended ones that are shown. */
const ATTEMPTS = 1000;
const ENDED = 50;
/** Size of the end of an output that a host keeps, in bytes. */
const TAIL_BYTES = 4096;
const ACTIVE = ['TASK_STAGING', 'TASK_STARTING', 'TASK_RUNNING', 'TASK_KILLING', 'TASK_UNREACHABLE'];

/** @param {import('./server.js').Program} program @returns {Promise<Cluster>} */
async function readCluster({ name, role }) {
  /** @type {[{frameworks: {id: string, name: string}[], slaves: {id: string, hostname: string}[]}, {explanations: Explanation[]}]} */
  const [{ frameworks, slaves }, { explanations }] = await Promise.all([read(`${CONSOLE}state-summary`), read(`${CONSOLE}explain`)]);
  // Other roles may have programs with the same name.
  const launchers = frameworks.filter((framework) => framework.name === `${name}-tasks`);
  /** @type {{tasks: Attempt[]}[]} */
  const lists = await Promise.all(launchers.map(({ id }) => read(`${CONSOLE}tasks`, { framework_id: id, limit: String(ATTEMPTS) })));
  return {
    hasLauncher: launchers.length > 0,
    attempts: lists.flatMap(({ tasks }) => tasks).filter((attempt) => attempt.role === role),
    reasons: explanations.filter((one) => one.framework === `${name}-tasks` && one.role === role && one.waiting),
    machines: new Map(slaves.map(({ id, hostname }) => [id, hostname])),
  };
}

/** Returns the state, the machine and the link to the output. @param {Attempt} attempt @param {Cluster} cluster */
const cellsOf = ({ id, framework_id, slave_id, state }, { machines }) => [
  state.replace('TASK_', '').toLowerCase(), machines.get(slave_id),
  h('a', { href: `${CONSOLE}#/task/${[framework_id, id].map(encodeURIComponent).join('/')}` }, 'Output'),
];

/** @param {string} entity `KIND/KEY` */
function linkTo(entity) {
  const [, kind, key] = /^([^/]*)\/(.*)$/s.exec(entity) ?? [];
  return entityLink(kind, key);
}

/** @param {Stored} task @param {Cluster | null} cluster */
function unfinished({ key, entity, name, attempts, hostname }, cluster) {
  const own = cluster?.attempts.filter(({ id }) => id.includes(`.${key}.`)) ?? [];
  const active = own.find(({ state }) => ACTIVE.includes(state));
  const cells = cluster && own.length ? cellsOf(active ?? own[0], cluster) : [attempts ? 'started' : 'waiting', hostname, ''];
  if (own.length && !active) cells[0] = `waiting, last attempt ${cells[0]}`;
  return [linkTo(entity), name && h('bdi', {}, name), attempts, ...cells];
}

/** @param {Cluster} cluster */
function fromCluster(cluster) {
  const ended = cluster.attempts.filter(({ state }) => !ACTIVE.includes(state)).slice(0, ENDED);
  const reason = (/** @type {Explanation} */ { name, waiting, summary, remedies }) => [
    h('bdi', {}, name), waiting, h('bdi', {}, summary), h('bdi', {}, remedies.map(({ text }) => text).join(' ')),
  ];
  return [
    !cluster.hasLauncher && quiet('Nothing starts tasks for this program. It needs tepui actors deploy --tasks, and a running scheduler of services.'),
    cluster.reasons.length > 0 && [h('h3', {}, 'Why they wait'), table(['First task', '#Waiting', 'Reason', 'What would help'], cluster.reasons.map(reason))],
    ended.length > 0 && [
      h('h3', {}, 'Ended attempts'),
      table(['Task', 'State', 'Machine', ''], ended.map((attempt) => [h('bdi', {}, attempt.name), ...cellsOf(attempt, cluster)])),
    ],
  ];
}

/** @param {string} title @param {string} text @param {number} [bytes] */
const output = (title, text, bytes = 0) => text && [
  quiet(title, bytes > TAIL_BYTES && `, the last ${TAIL_BYTES} of ${bytes} bytes`), h('pre.output', { tabindex: 0 }, text),
];

/** Returns the attempts that a host without a cluster has run. @param {Local} local */
const fromHost = ({ hint, ended }) => [
  hint && [h('h3', {}, 'Why they wait'), h('p', {}, h('bdi', {}, hint))],
  ended.length > 0 && [
    h('h3', {}, 'Ended attempts'),
    table(['Entity', 'Name', '#Attempt', 'State', 'Output'], ended.map(({ entity, name, attempt, exit }) => [
      linkTo(entity), name && h('bdi', {}, name), attempt, h('bdi', {}, exit.verdict.replace('_', ' '), exit.reason && `: ${exit.reason}`),
      h('div', {}, output('stdout', exit.stdout, exit.stdout_bytes), output('stderr', exit.stderr, exit.stderr_bytes)),
    ])),
  ],
];

/** Hosts of earlier versions have no such endpoint. @param {Error} error */
function withoutTasks(error) {
  if (error instanceof Refused && error.status === 404) return { rows: [], has_more: false, ended: [] };
  throw error;
}

/** @param {import('./server.js').Visit} visit */
export function tasks({ program, signal }) {
  const list = h('div');
  follow(list, signal, PAUSE_MS, async () => {
    /** @type {[{rows: Stored[], has_more: boolean}, Cluster | Error | null]} */
    const [{ rows, has_more }, found] = await Promise.all([
      read('store/tasks').catch(withoutTasks), program().role ? readCluster(program()).catch((/** @type {Error} */ error) => error) : null,
    ]);
    const cluster = found instanceof Error ? null : found;
    return [
      rows.length ? table(['Entity', 'Name', '#Attempts', 'State', 'Machine', ''], rows.map((row) => unfinished(row, cluster))) : quiet('No task is waiting or running.'),
      has_more && quiet(`Only the first ${rows.length} tasks are shown. The view of an entity has its own.`),
      found instanceof Error ? failure(found) : cluster ? fromCluster(cluster)
        : await Promise.all(program().hosts.map((host) => read(ofHost(host, 'local-tasks')).catch(withoutTasks).then(fromHost, failure))),
    ];
  });
  return list;
}
