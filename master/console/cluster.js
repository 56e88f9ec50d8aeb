// @ts-check
/** @file The state of the cluster: read once, and then updated by events. */
import { Refused, atAgent, events, handOver, json } from './api.js';
import { hasFailed, isLive, isThere } from './states.js';
import { byName, isolated, plain } from './words.js';

/** @import { ApiAgent, ApiFramework, ApiResource, ApiStatus, ApiTask, Attribute, ClusterEvent, Overview, Time } from './events.d.ts' */
/** @typedef {Record<string, number>} Amounts by resource: CPUs, MiB. */
/** @typedef {{state: string, at: number, message: string, reason?: string, healthy?: boolean, source?: string}} Status */
/**
 * @typedef {{id: string, key: string, name: string, framework: string, agent: string, executor: string, role: string,
 *   state: string, statuses: Status[], resources: Amounts, ports: string, healthy?: boolean, since: number, user: string, labels: string,
 *   run?: string}} Task `run`: its job and index, such as `1_3`.
 * @typedef {{id: string, name: string, user: string, roles: string[], principal?: string, webui?: string, hostname?: string,
 *   active: boolean, connected: boolean, since: number, ended: number | null, apiId: string, isRun?: boolean}} Framework
 * @typedef {{id: string, hostname: string, address: string, total: Amounts, reserved: Amounts, used: Amounts, tasks: number, since: number, attributes: string[],
 *   deactivated: boolean, version: string, ports: string}} Agent `used` and `tasks`: as the master has counted them last.
 * @typedef {{machines: number, resources: Amounts, roles: Record<string, Amounts>, frameworks: Record<string, {whole: boolean, states: Record<string, number>, used: Amounts}>}} Totals
 *   `machines`: those that are connected. `whole`: all tasks of the framework are known.
 * @typedef {{id: string, hostname: string, address?: string, why: string, since_ms?: number}} Missing
 * @typedef {{id: string, by?: string | null, since_ms?: number | null, drain: null | {since_ms: number, drained: boolean, mark_gone: boolean, deadline_ms?: number | null}}} Aside
 * @typedef {{cluster: string | null, master: {id: string, hostname: string, address: string, version: string}, started_ms: number,
 *   missing_agents: Missing[], agents_aside: Aside[], taking_offers: {framework_id: string, roles: string[]}[], last_change?: number,
 *   waiting: {framework_id: string, reasons: string[], requests?: {name: string, waits_for?: string | null}[]}[], read_only: boolean, masters: string[], security?: 'none' | 'secret' | 'certificates',
 *   offers: {framework_id: string, agent_id: string, role: string, resources: Record<string, any>}[],
 *   problems: import('./problems.js').Reported[] | null, programs?: import('./programs.js').Program[], used?: {total: Amounts, agents: Record<string, Amounts>},
 *   agent_problems?: {id: string, problems: {code: string, text: string, blocks_tasks: boolean}[]}[]}} Facts `problems`: null until the master has asked the schedulers. `used`: only for users who may not see all tasks.
 * @typedef {{at: number, total: Amounts, framework: Record<string, Amounts>, role: Record<string, Amounts>, running: number, failed: number, live?: boolean}} Sample
 */

/** Maximum number of ended tasks, so that a page that is open for weeks does not grow. */
const ENDED_MAX = 20_000;
/** Samples of the used resources: one every two seconds, for an hour. */
const SAMPLES_MAX = 1800;
const SAMPLE_MS = 2000;
/** Maximum number of tasks that a page collects. Then it reads the state again: the master sends only a part of a large cluster. */
const TASKS_MAX = 200_000;
/** Interval at which the sums over a large cluster, and the shown parts of it, are read again. */
const PART_MS = 10_000;
/** Time after which a hidden tab closes its stream. A browser has only six connections to a master. */
const HIDDEN_MS = 60_000;

/** @type {Map<string, Task>} */ export const tasks = new Map();
/** @type {Map<string, Framework>} */ export const frameworks = new Map();
/** @type {Map<string, Agent>} */ export const agents = new Map();
/** @type {Facts | null} */ export let facts = null;
/** Sums over a cluster that is too large for this page. Then `tasks` and `agents` are only a part of it. Null: they are complete. @type {Totals | null} */
export let totals = null;
/** Used resources by name. The first samples are from the master. @type {Sample[]} */ export const course = [];
/** State of the event stream: since when, and the error if it is broken. */
export const link = { up: false, since: Date.now(), why: '', known: false };

/**
 * @typedef {{total: Amounts, used: Amounts, byAgent: Map<string, {used: Amounts, tasks: Task[]}>,
 *   byFramework: Map<string, {used: Amounts, tasks: Task[]}>, byRole: Map<string, Amounts>, hosts: Map<string, number>, roles: Set<string>}} Tally
 *   `roles`: those of all frameworks that the user sees.
 */

/** State that only this module uses. */
const internal = {
  /** Cancels the event stream. It is null while the page is hidden, and until the user has signed in. @type {AbortController | null} */
  stream: null,
  /** Time at which the stream last sent something. */
  heardAt: Date.now(),
  /** Closes the stream of a hidden page. @type {ReturnType<typeof setTimeout> | undefined} */
  hiding: undefined,
  /** Number of tasks at which ended ones are removed. With many tasks, they are counted less often. */
  tasksMax: ENDED_MAX,
  /** Result of `tally` since the last change. @type {Tally | null} */
  tally: null,
  /**
   * Lists of tasks that were requested. `next`: when they may be requested again. `found`: the number of tasks, including those that the answer
   * lacks. `done`: resolves when they have arrived. @type {Map<string, {next: number, arrived: boolean, found: number, done: Promise<void>}>}
   */
  recalls: new Map(),
  /** Number of samples from the master, at the beginning of `course`. */
  recalled: 0,
  /** Number of tasks that have failed since the first sample. */
  failed: 0,
};

const changes = new EventTarget();
/** @param {() => void} then */
export const onChange = (then) => changes.addEventListener('change', then);
const changed = () => {
  internal.tally = null;
  changes.dispatchEvent(new Event('change'));
};

/** @param {Time | undefined} time */
const ms = (time) => (time ? Number(time.nanoseconds) / 1e6 : 0);

/** @param {ApiResource[] | undefined} resources @returns {Amounts} */
export function sum(resources) {
  /** @type {Amounts} */
  const amounts = {};
  for (const { name, scalar } of resources ?? []) {
    if (scalar) amounts[name] = (amounts[name] ?? 0) + scalar.value;
  }
  return amounts;
}

/** @param {Amounts} to @param {Amounts} more */
export function add(to, more) {
  for (const name in more) to[name] = (to[name] ?? 0) + more[name];
  return to;
}

/** @param {ApiResource[] | undefined} resources */
function ports(resources) {
  const ranges = (resources ?? []).filter(({ name }) => name === 'ports').flatMap(({ ranges }) => ranges?.range ?? []);
  return ranges.map(({ begin, end }) => (String(begin) === String(end) ? `${begin}` : `${begin}–${end}`)).join(', ');
}

/** @param {ApiStatus} status @returns {Status} */
const readStatus = (status) => ({
  state: status.state,
  at: (status.timestamp ?? 0) * 1000,
  message: plain(status.message ?? ''),
  reason: status.reason,
  healthy: status.healthy,
  source: status.source,
});

/** @param {string} framework @param {string} id */
const keyOf = (framework, id) => `${framework}/${id}`;

/** Returns the name of a task. Instances have that of their service: `shop/db` for the id `shop_db.3`. @param {ApiTask} raw */
function taskName({ name, task_id: { value: id }, framework_id }) {
  const app = frameworks.get(framework_id.value)?.apiId === 'services' && /^(.*)\.\d+$/.exec(id)?.[1];
  return app ? app.replaceAll('_', '/') : name || id;
}

/** @param {ApiTask} raw @returns {Task} */
function readTask(raw) {
  const statuses = (raw.statuses ?? []).map(readStatus);
  const framework = raw.framework_id.value;
  const id = raw.task_id.value;
  const role = raw.resources?.find((one) => one.allocation_info)?.allocation_info?.role;
  return {
    id, key: keyOf(framework, id), name: taskName(raw), framework, agent: raw.agent_id.value,
    executor: raw.executor_id?.value || id, role: role ?? '*', state: raw.state, statuses,
    resources: sum(raw.resources), ports: ports(raw.resources), healthy: statuses.at(-1)?.healthy,
    since: sinceOf(raw.state, statuses), user: raw.user ?? '',
    run: raw.labels?.labels?.find(({ key }) => key === 'tepui.title')?.value?.match(/^job (\d+_\d+)$/)?.[1],
    labels: (raw.labels?.labels ?? []).filter(({ key }) => !key.startsWith('tepui.')).map((one) => `${one.key}=${one.value ?? ''}`).join(', '),
  };
}

/** Returns when a task entered its state. Later health checks do not count. @param {string} state @param {Status[]} statuses */
function sinceOf(state, statuses) {
  let at = statuses.length;
  while (at > 0 && statuses[at - 1].state === state) at -= 1;
  return statuses[at]?.at ?? statuses.at(-1)?.at ?? 0;
}

/** @param {ApiFramework} raw @returns {Framework} */
function readFramework(raw) {
  const info = raw.framework_info;
  return {
    id: info.id?.value ?? '', name: info.name || info.id?.value, user: info.user ?? '', principal: info.principal,
    roles: info.roles?.length ? info.roles : [info.role ?? '*'], webui: info.webui_url, hostname: info.hostname,
    active: raw.active, connected: raw.connected, since: ms(raw.registered_time),
    ended: raw.unregistered_time ? ms(raw.unregistered_time) : null,
    isRun: info.labels?.labels?.some((one) => one.key === 'tepui.actors.relay'),
    apiId: info.labels?.labels?.find((one) => one.key === 'tepui.desk')?.value ?? '',
  };
}

/** @param {Attribute} attribute */
function attributeWords({ name, scalar, text, ranges, set }) {
  const value = scalar?.value ?? text?.value ?? set?.item?.join(', ') ??
    ranges?.range?.map(({ begin, end }) => `${begin}–${end}`).join(', ');
  return `${name}: ${value}`;
}

/** @param {ApiAgent} raw @returns {Agent} */
function readAgent(raw) {
  const info = raw.agent_info;
  return {
    id: info.id.value, hostname: info.hostname, address: (raw.pid ?? '').split('@')[1] ?? '', total: sum(raw.total_resources),
    reserved: sum(raw.total_resources?.filter((one) => one.reservations?.length || (one.role && one.role !== '*'))),
    used: sum(raw.allocated_resources), tasks: raw.tasks ?? 0, since: ms(raw.reregistered_time ?? raw.registered_time), attributes: (info.attributes ?? []).map(attributeWords),
    deactivated: raw.deactivated === true, version: raw.version ?? '', ports: ports(raw.total_resources),
  };
}

/** Applies an event of the master. Unknown types are ignored. @param {ClusterEvent} event */
export function apply(event) {
  switch (event.type) {
    case 'SUBSCRIBED': {
      tasks.clear();
      internal.recalls.clear();
      frameworks.clear();
      agents.clear();
      learn(event.subscribed);
      Object.assign(link, { up: true, known: true, why: '', since: Date.now() });
      sample();
      break;
    }
    case 'TASK_ADDED': {
      const { task } = event.task_added;
      if (isPartial(task.framework_id.value)) return;
      remember(readTask(task));
      if (tasks.size === TASKS_MAX) follow();
      break;
    }
    case 'TASK_UPDATED': {
      const { framework_id, status, state } = event.task_updated;
      const task = tasks.get(keyOf(framework_id.value, status.task_id.value));
      if (!task) break;
      const news = readStatus(status);
      const last = task.statuses.at(-1);
      // Repeated results of health checks are ignored.
      if (last?.state === news.state && last.healthy === news.healthy && last.message === news.message) break;
      task.statuses = [...task.statuses, news].slice(-100);
      if (!hasFailed(task) && hasFailed({ state })) internal.failed += 1;
      task.state = state;
      task.healthy = news.healthy ?? (state === 'TASK_RUNNING' ? task.healthy : undefined);
      task.since = sinceOf(state, task.statuses);
      break;
    }
    case 'AGENT_ADDED': {
      const agent = readAgent(event.agent_added.agent);
      const known = agents.get(agent.id);
      // The event precedes the tasks of the agent: in a large cluster, their number is only known from lists.
      if (!totals) agents.set(agent.id, agent);
      else if (known) agents.set(agent.id, { ...agent, tasks: known.tasks, used: known.used });
      requestAgain(agent.id);
      break;
    }
    case 'AGENT_REMOVED':
      agents.delete(event.agent_removed.agent_id.value);
      break;
    case 'FACTS':
      facts = event.facts;
      break;
    case 'FRAMEWORK_ADDED':
    case 'FRAMEWORK_UPDATED': {
      const framework = readFramework((event.type === 'FRAMEWORK_ADDED' ? event.framework_added : event.framework_updated).framework);
      frameworks.set(framework.id, framework);
      break;
    }
    case 'FRAMEWORK_REMOVED': {
      const framework = frameworks.get(event.framework_removed.framework_info.id.value);
      if (framework) Object.assign(framework, { active: false, connected: false, ended: Date.now() });
      break;
    }
    default:
      return;
  }
  changed();
}

/** Returns whether an event has reported a later state of a task than an answer that was requested before. @param {Task} task */
const isOutdated = ({ key, statuses }) => (tasks.get(key)?.statuses.at(-1)?.at ?? 0) > (statuses.at(-1)?.at ?? 0);

/** Adds the state of the cluster, or the known part of it. @param {Overview} overview @param {(task: Task) => boolean} [isIgnored] */
function learn({ get_state: { get_tasks, get_frameworks, get_agents }, totals: sums = undefined }, isIgnored = () => false) {
  totals = sums ?? null;
  for (const raw of [...(get_frameworks.completed_frameworks ?? []), ...(get_frameworks.frameworks ?? [])]) {
    const framework = readFramework(raw);
    frameworks.set(framework.id, framework);
  }
  // Ended tasks first, so that they never replace running ones.
  for (const list of [get_tasks.completed_tasks, get_tasks.unreachable_tasks, get_tasks.tasks]) {
    for (const task of (list ?? []).map(readTask)) if (!isIgnored(task)) remember(task);
  }
  for (const raw of get_agents.agents ?? []) agents.set(raw.agent_info.id.value, readAgent(raw));
}

/** Replaces the sums over a large cluster, and the known part of it. @param {Overview} overview */
export function replaceOverview(overview) {
  learn(overview, isOutdated);
  changed();
}

/** Reads the sums over a large cluster again, and the tasks that need attention. */
async function refreshTotals() {
  const begun = Date.now();
  if (totals && link.up && !document.hidden) await json('console/overview').then(replaceOverview).catch(() => {});
  setTimeout(refreshTotals, Math.max(PART_MS, 20 * (Date.now() - begun)));
}

/** Returns whether only some tasks of a framework are known. @param {string} id */
export const isPartial = (id) => totals?.frameworks[id]?.whole === false;

/** Returns the number of tasks of a framework by state, if not all are known. @param {string} id */
export const countsOf = (id) => (isPartial(id) ? totals?.frameworks[id].states : undefined);

/** Returns the number of tasks of a framework that have not ended. @param {string} id */
export function liveTasks(id) {
  const counts = countsOf(id);
  if (!counts) return (tally().byFramework.get(id)?.tasks ?? []).filter(isLive).length;
  return Object.entries(counts).reduce((sum, [state, count]) => sum + (isLive({ state }) ? count : 0), 0);
}

/** Returns the number of running tasks. */
export function runningTasks() {
  let running = 0;
  if (totals) for (const { states } of Object.values(totals.frameworks)) running += states.TASK_RUNNING ?? 0;
  else for (const { state } of tasks.values()) if (state === 'TASK_RUNNING') running += 1;
  return running;
}

/**
 * Requests tasks that the first event lacks: in an ordinary cluster the ended ones, only once. In a large cluster, requests all tasks
 * that a page shows, again after `PART_MS`.
 * @param {'framework' | 'agent' | ''} kind Empty: of the whole cluster. @param {string} [id] @param {string} [text] Part of the name or id of the tasks. Only used in a large cluster.
 */
export function requestTasks(kind, id = '', text = '') {
  const query = `${totals ? 'tasks' : 'ended'}?${new URLSearchParams({ ...(kind && { [kind]: id }), ...(totals && text && { text }) })}`;
  const { recalls } = internal;
  const known = recalls.get(query) ?? { next: 0, arrived: false, found: 0, done: Promise.resolve() };
  recalls.set(query, known);
  if (Date.now() >= known.next) {
    known.next = Infinity; // until the answer has arrived
    known.done = json(`console/${query}`).then((/** @type {{tasks: ApiTask[], agents?: ApiAgent[], found?: number}} */ answer) => {
      for (const raw of answer.agents ?? []) agents.set(raw.agent_info.id.value, readAgent(raw));
      for (const task of answer.tasks.map(readTask)) {
        if (!tasks.has(task.key) || (totals && !isOutdated(task))) tasks.set(task.key, task);
      }
      known.found = answer.found ?? 0;
      if (totals && tasks.size >= TASKS_MAX) follow();
      if (totals) known.next = Date.now() + PART_MS;
    }, () => {
      known.next = Date.now() + PART_MS;
    }).finally(() => {
      known.arrived = true;
      changed();
    });
  }
  return known;
}

/** Lets a page request the tasks of an agent again at once. @param {string} agent */
function requestAgain(agent) {
  const known = internal.recalls.get(`tasks?${new URLSearchParams({ agent })}`);
  if (known) known.next = 0;
}

/** Requests machines of a large cluster. @param {string} text Part of their names. @param {string} order `fullest`, or by name. @returns {Promise<{found: number, ids: string[]}>} */
export async function requestMachines(text, order) {
  /** @type {{found: number, agents: ApiAgent[]}} */
  const answer = await json(`console/machines?${new URLSearchParams({ text, order })}`);
  const some = answer.agents.map(readAgent);
  for (const agent of some) agents.set(agent.id, agent);
  changed();
  return { found: answer.found, ids: some.map(({ id }) => id) };
}

/** @param {Task} task */
function remember(task) {
  tasks.delete(task.key);
  tasks.set(task.key, task);
  if (tasks.size < internal.tasksMax) return;
  const ended = [...tasks.values()].filter((old) => !isLive(old));
  for (const old of ended.slice(0, Math.max(0, ended.length - ENDED_MAX))) tasks.delete(old.key);
  internal.tasksMax = tasks.size + ENDED_MAX / 10;
}

/** Returns the used resources by framework. Cached until the next change. @returns {Tally} */
export function tally() {
  if (internal.tally) return internal.tally;
  /** @type {Tally} */
  const all = { total: {}, used: {}, byAgent: new Map(), byFramework: new Map(), byRole: new Map(), hosts: new Map(), roles: new Set() };
  for (const agent of agents.values()) {
    if (!totals) add(all.total, agent.total);
    all.byAgent.set(agent.id, { used: totals ? agent.used : {}, tasks: [] });
    all.hosts.set(agent.hostname, (all.hosts.get(agent.hostname) ?? 0) + 1);
  }
  for (const { id, roles } of frameworks.values()) {
    all.byFramework.set(id, { used: totals?.frameworks[id]?.used ?? {}, tasks: [] });
    for (const role of roles) all.roles.add(role);
  }
  if (totals) {
    all.total = totals.resources;
    all.byRole = new Map(Object.entries(totals.roles));
    for (const role of all.byRole.values()) add(all.used, role);
  }
  for (const task of tasks.values()) {
    const framework = all.byFramework.get(task.framework);
    framework?.tasks.push(task);
    if (!isThere(task)) continue;
    const agent = all.byAgent.get(task.agent);
    agent?.tasks.push(task);
    if (!agent || totals) continue;
    add(agent.used, task.resources);
    add(all.used, task.resources);
    if (framework) add(framework.used, task.resources);
    const role = all.byRole.get(task.role) ?? {};
    all.byRole.set(task.role, add(role, task.resources));
  }
  // The tasks of other teams are hidden, but fill the same machines.
  if (facts?.used) {
    all.used = facts.used.total;
    for (const [id, agent] of all.byAgent) agent.used = facts.used.agents[id] ?? agents.get(id)?.used ?? agent.used;
  }
  internal.tally = all;
  return all;
}

/** Returns a role if it tells things apart, because the user sees several. Otherwise empty. @param {string | null | undefined} role */
export const shownRole = (role) => (role && role !== '*' && tally().roles.size > 1 ? role : '');

/** Returns a name for the title of a dialog. Several teams can use the same name. @param {string} name @param {string | undefined} role */
export const nameInRole = (name, role) => `${isolated(name)}${shownRole(role) && ` in role ${role}`}`;

/** @param {string} id */
export const agentName = (id) => agents.get(id)?.hostname ?? facts?.missing_agents.find((agent) => agent.id === id)?.hostname ?? id;

/** Machines with equal names are distinguished by port. @param {string} id */
export function machineName(id) {
  const agent = agents.get(id) ?? facts?.missing_agents.find((agent) => agent.id === id);
  if (!agent) return id;
  const port = agent.address?.split(':').at(-1);
  const alone = (tally().hosts.get(agent.hostname) ?? 0) <= (agents.has(id) ? 1 : 0);
  return port && !alone ? `${agent.hostname}:${port}` : agent.hostname;
}

function sample() {
  if (!link.up) return;
  const { total, byFramework, byRole } = tally();
  /** @type {Record<string, Amounts>} */
  const framework = {};
  for (const [id, one] of byFramework) {
    if (Object.keys(one.used).length) add((framework[frameworks.get(id)?.name ?? id] ??= {}), one.used);
  }
  course.push({ at: Date.now(), total, framework, role: Object.fromEntries(byRole), running: runningTasks(), failed: internal.failed, live: true });
  if (course.length > SAMPLES_MAX + internal.recalled) course.splice(internal.recalled, 1);
}

/** Reads the master's usage history of the last day. */
async function recall() {
  /** @type {Sample[]} */
  const before = await json('console/course').catch(() => []);
  const from = before[0]?.at ?? Infinity;
  // A new master has no history: older samples of this page are kept.
  const known = course.slice(0, internal.recalled).filter(({ at }) => at < from);
  known.push(...before.filter(({ at }) => at < (course[internal.recalled]?.at ?? Infinity)));
  course.splice(0, internal.recalled, ...known);
  internal.recalled = known.length;
  const more = (before.at(-1)?.failed ?? internal.failed) - internal.failed;
  for (const one of course) if (one.live) one.failed += more;
  internal.failed += more;
  changed();
}

/** Reads events, and reconnects when the stream ends. */
export async function follow() {
  internal.stream?.abort();
  const mine = (internal.stream = new AbortController());
  for (let pause = 500; !mine.signal.aborted; pause = Math.min(pause * 2, 4000)) {
    let elsewhere = false;
    internal.heardAt = Date.now();
    try {
      await events((event) => {
        if (event.type === 'SUBSCRIBED') pause = 500;
        apply(event);
        // The history is read after the first drawing.
        if (event.type === 'SUBSCRIBED') setTimeout(recall, 50);
      }, () => (internal.heardAt = Date.now()), mine.signal);
      lose('The master has ended the stream.');
    } catch (error) {
      if (mine.signal.aborted) return;
      elsewhere = !(error instanceof Refused);
      lose(error instanceof Refused ? error.message : 'The master does not answer.');
      if (error instanceof Refused && error.status === 401) {
        internal.stream = null; // until the user has signed in
        return;
      }
    }
    await new Promise((resolve) => setTimeout(resolve, pause));
    // A master that redirects the page is not the leader.
    if (!link.up && !mine.signal.aborted) moveOn([...(elsewhere && pause > 1000 ? [location.host] : []), ...(facts?.masters ?? [])]);
  }
}

/** Opens the page of the current leader. The image loads from the leader, or through a master that redirects to it. @param {string[]} masters */
function moveOn(masters) {
  for (const address of masters) {
    const image = new Image();
    image.onload = () => {
      if (link.up) return;
      handOver();
      location.replace(`//${address}/?${Date.now()}${location.hash}`);
    };
    image.src = `//${address}/console/icon.svg?${Date.now()}`;
  }
}

/** @param {string} why */
function lose(why) {
  if (link.up || link.why !== why) Object.assign(link, { up: false, why, since: link.up ? Date.now() : link.since });
  changed();
}

/** Closes the stream of a page that stays hidden, and opens it again when the page is shown. */
function followWhileVisible() {
  clearTimeout(internal.hiding);
  if (document.hidden) {
    internal.hiding = setTimeout(() => {
      internal.stream?.abort();
      internal.stream = null;
      lose('Paused while the tab was hidden.');
    }, HIDDEN_MS);
  } else if (!internal.stream) follow();
}

/** Reconnects if the stream is silent. The master sends a heartbeat every 15 s, and the first one immediately. */
function checkHeartbeat() {
  if (internal.stream && Date.now() - internal.heardAt > (link.up ? 40_000 : 10_000)) follow();
}

/** Connects to the master, and keeps the state of the cluster up to date. */
export function start() {
  document.addEventListener('visibilitychange', followWhileVisible);
  setInterval(sample, SAMPLE_MS);
  setInterval(checkHeartbeat, 5000);
  setTimeout(refreshTotals, PART_MS);
  follow();
}

/** Returns the sandbox directory of a task on its agent. @param {Task} task */
export const sandbox = (task) => `/frameworks/${task.framework}/executors/${task.executor}/runs/latest`;

/** Requests a page of a task's agent. @param {Task} task @param {string} page @param {Record<string, string | number>} [query] */
export const ofTask = (task, page, query) => atAgent(task.agent, page, query);

/** Returns the instances of the service or job of a task, latest first. @param {Task} task */
export function siblings(task) {
  const same = [...tasks.values()].filter((one) => one.framework === task.framework && one.name === task.name);
  return same.sort((a, b) => b.since - a.since || byName(a.id, b.id));
}
