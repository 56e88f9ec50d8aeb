// @ts-check
/** @file Arranges the problems that the master reports, and adds single tasks that fail or use too much memory. Pure. */
import { healthLook, programPath } from './programs.js';
import { hasExited, hasFailed, isLive, isThere, isUnhealthy, why } from './states.js';
import { amount, byName, capital, count, groupBy, lasting, path, soon, withoutCommand } from './words.js';

/** @typedef {import('./cluster.js').Task} Task */
/** @typedef {import('./cluster.js').Framework} Framework */
/** @typedef {import('./items.js').Item} Item */
/**
 * @typedef {{code: string, severity: string, subject: string, text: string, kind: string, name: string, framework_id: string | null, since_ms: number, group: string, key: string, omitted: number, program?: string | null}} Reported
 *   A problem as the master reports it: see `api::problems::Problem`.
 * @typedef {{key: string, group: string, name: string, role?: string, href: string, state: string, look: 'bad' | 'warn' | 'busy', why: string, cause?: string, at: number, task?: Task, item?: Item, dismissable?: boolean, joined?: string[], alike?: {name: string, href: string}[], omitted?: number}} Problem
 *   `cause`: what equal failures have in common. `joined`: keys of the failures that share this row. `alike`: what has failed for the same reason.
 * @typedef {{key: string, name: string, role?: string, href: string, why: string}} Waiting
 * @typedef {{key: string, name: string, role?: string, href: string, past: string, muted?: boolean}} Recovered
 * @typedef {{now: number, facts: import('./cluster.js').Facts | null, frameworks: Iterable<Framework>, tasksOf: (framework: string) => Task[], loose: (framework: string) => Task[],
 *   items: Item[], machine: (id: string) => string, room: () => string, requestsOf: (framework: string) => import('./explain.js').Wait[], measured: {task: Task, mem: number}[], dismissed: Record<string, number>, muted: import('./history.js').Muted, liveTasks?: (framework: string) => number}} World
 *   `loose`: the tasks of a framework that belong to no item. `room`: the most that is free on one machine. `requestsOf`: what waits for resources, with the reasons. `measured`: used memory in MiB. `dismissed`: time of the last dismissed failure, by key. `liveTasks`: the number of tasks of a framework in a large cluster, of which only some tasks are known.
 */

/** Parts of the list of problems. */
export const SECTIONS = { affects: 'Affects users', risk: 'At risk', failed: 'Failed work', notes: 'Notices' };
/** Group of what needs no attention. */
export const NOTE = 'note';

/**
 * The groups of problems by impact, the worst first: what the title of the page calls one of them and several, and their section.
 * @type {Record<string, [string, string, keyof typeof SECTIONS]>}
 */
const GROUPS = {
  programDown: ['program down', 'programs down', 'affects'],
  down: ['service down', 'services down', 'affects'],
  scheduler: ['scheduler down', 'schedulers down', 'affects'],
  machine: ['machine unreachable', 'machines unreachable', 'risk'],
  master: ['master down', 'masters down', 'risk'],
  voter: ['master not voting', 'masters not voting', 'risk'],
  repair: ['machine needs repair', 'machines need repair', 'risk'],
  programDegraded: ['program degraded', 'programs degraded', 'affects'],
  degraded: ['service degraded', 'services degraded', 'affects'],
  unhealthy: ['task unhealthy', 'tasks unhealthy', 'affects'],
  stuck: ['deployment stuck', 'deployments stuck', 'affects'],
  other: ['problem', 'problems', 'risk'],
  memory: ['task over its memory', 'tasks over their memory', 'risk'],
  cron: ['scheduled job failing', 'scheduled jobs failing', 'failed'],
  job: ['job failed', 'jobs failed', 'failed'],
  task: ['task failed', 'tasks failed', 'failed'],
  cancelled: ['job cancelled', 'jobs cancelled', 'failed'],
  framework: ['framework disconnected', 'frameworks disconnected', 'risk'],
  slow: ['task not starting', 'tasks not starting', 'risk'],
  awaited: ['machine awaited', 'machines awaited', 'risk'],
  waiting: ['item waiting', 'items waiting', 'risk'],
  starting: ['service starting', 'services starting', 'risk'],
  draining: ['machine draining', 'machines draining', 'risk'],
  [NOTE]: ['notice', 'notices', 'notes'],
};
const RANKS = Object.keys(GROUPS);

/** @param {{group: string}} problem */
export const sectionOf = ({ group }) => GROUPS[group][2];

const DAY_MS = 24 * 3_600_000;
/** Time after which a starting task is a problem. */
const SLOW_MS = 60_000;
/** Number of machines with the same problem from which on they share a row. */
const MACHINES_MAX = 5;

/** Returns the key of the problem of an item. @param {{kind: string, framework: string, id: string}} item */
export const problemKey = ({ kind, framework, id }) => `${kind}/${framework}/${id}`;

/** Returns the name under which a scheduler requests resources for an item. @param {Item} item */
export const requestName = ({ kind, id }) => `${kind === 'service' ? 'app' : kind} ${id}`;

/** Groups of programs by their health. @type {Record<string, string>} */
const PROGRAM_GROUPS = { down: 'programDown', degraded: 'programDegraded' };

/** Joins the problems of the hosts and the store of a program. @param {string} key @param {import('./programs.js').Program} program @param {Problem[]} rows @returns {Problem} */
function programRow(key, program, rows) {
  const { name, role, health, reasons } = program;
  const [worst] = rows.toSorted((a, b) => RANKS.indexOf(a.group) - RANKS.indexOf(b.group));
  // A store that is nearly full, or a replica that is missing, does not affect users yet.
  const group = ((health === 'down' || sectionOf(worst) === 'affects') && PROGRAM_GROUPS[health]) || worst.group;
  const [look, why] = [healthLook(program), reasons.map((text) => capital(withoutCommand(text))).join('. ')];
  const { task, at } = rows.find((one) => one.task) ?? worst;
  return { key, group, name, role, href: programPath(program), state: health, look: look === 'bad' || look === 'warn' ? look : 'busy', why, cause: why, at, task };
}

/** Returns a row for each problem that the master reports. @param {World} world @returns {Problem[]} */
function reportedProblems({ facts, items }) {
  const known = new Map(items.map((item) => [problemKey(item), item]));
  const requests = new Map(items.map((item) => [`${item.framework} ${requestName(item)}`, item]));
  /** @param {Reported} problem @returns {Problem} */
  const row = ({ code, severity, subject, text, kind, name, framework_id, since_ms, group, key, omitted }) => {
    const item = known.get(key) ?? (code === 'work-waiting' ? requests.get(`${framework_id} ${subject}`) : undefined);
    const { word, ready, wanted, why, cause, task } = item?.standing ?? {};
    const page = kind === 'machine' ? path(kind, subject) : kind === 'master' ? path('masters') : framework_id ? path('framework', framework_id) : path('work');
    return {
      key, group: group in GROUPS ? group : 'other', name: item?.name ?? name, role: item?.role, href: item ? itemPath(item) : page, at: since_ms, why: why || capital(withoutCommand(text).replace(`agent ${name} `, '')), cause, task, item, omitted, dismissable: kind === 'job',
      state: item && code === 'service-below-instances' ? `${word}, ${ready} of ${wanted}` : code.split('-').slice(1).join(' '),
      look: ['starting', 'draining', NOTE].includes(group) ? 'busy' : severity === 'problem' || kind === 'job' || kind === 'cron' ? 'bad' : 'warn',
    };
  };
  /** @param {Reported} problem */
  const rowKey = ({ kind, code, key, program, framework_id }) => (program ? `program/${framework_id}/${program}` : kind === 'machine' ? code : key);
  return [...groupBy(facts?.problems ?? [], rowKey)].flatMap(([shared, same]) => {
    const rows = same.map(row);
    const program = facts?.programs?.find(({ name, framework_id }) => name === same[0].program && framework_id === same[0].framework_id);
    if (program) return programRow(shared, program, rows);
    if (same[0].kind !== 'machine') return { ...rows[0], why: rows.map(({ why }) => why).join('. ') };
    if (rows.length < MACHINES_MAX) return rows;
    const [{ key, subject }, omitted] = [same[0], same.at(-1)?.omitted ?? 0];
    return { ...rows[0], key: key.replace(subject, ''), name: `${rows.length + omitted} machines`, href: path('machines'), omitted, alike: rows.map(({ name, href }) => ({ name, href })) };
  });
}

/** Returns failed, unhealthy and slow tasks that belong to no item. @param {World} world @param {Recovered[]} recovered @returns {Problem[]} */
function taskProblems({ now, frameworks, loose, machine }, recovered) {
  /** @type {Problem[]} */
  const found = [];
  // A command that is run again is another framework of the same name.
  const named = groupBy(frameworks, ({ name, roles }) => `${roles}/${name}`);
  for (const [framework, alike] of named) {
    const all = alike.flatMap(({ id }) => loose(id));
    if (!all.some((task) => isUnhealthy(task) || hasFailed(task) || task.state !== 'TASK_RUNNING')) continue;
    for (const [name, some] of groupBy(all, (task) => task.name)) {
      const key = `${framework}/${name}`;
      const latest = (/** @type {Task[]} */ of) => of.toSorted((a, b) => b.since - a.since)[0];
      const entry = (/** @type {Task} */ task) => ({ name, role: task.role, href: path('task', task.framework, task.id), at: task.since, task });
      const on = (/** @type {Task} */ task) => `on ${machine(task.agent)}`;
      const sick = some.filter(isUnhealthy);
      if (sick.length) {
        found.push({ ...entry(sick[0]), key: `sick/${key}`, group: 'unhealthy', state: 'unhealthy', look: 'bad', why: `${why(sick[0]) || 'Its health check fails'} ${sick.length > 1 ? `(${sick.length} instances)` : on(sick[0])}` });
      }
      const failed = some.filter((task) => hasFailed(task) && now - task.since < DAY_MS);
      if (failed.length) {
        const last = latest(failed);
        const after = some.filter((task) => task.since >= last.since && !hasFailed(task) && (task.state === 'TASK_FINISHED' || (task.state === 'TASK_RUNNING' && !isUnhealthy(task) && now - task.since > SLOW_MS / 6)));
        // A command such as `tepui run` has shown its failure to its user.
        const isOver = hasExited(last) && alike.some(({ id, ended }) => ended && id === last.framework);
        if (after.length || isOver) recovered.push({ ...entry(last), key: `failed/${key}`, past: `failed ${lasting(now - last.since)} ago: ${why(last)}` });
        else {
          found.push({
            ...entry(last), key: `failed/${key}`, group: 'task', state: failed.length > 1 ? `failed ${failed.length} times` : 'failed', look: 'bad', dismissable: true,
            why: `${why(last) || 'No reason was given'} ${on(last)}`, cause: hasExited(last) ? '' : why(last),
          });
        }
      }
      const slow = some.filter((task) => isThere(task) && task.state !== 'TASK_RUNNING' && now - task.since > SLOW_MS);
      if (slow.length) {
        const killing = slow[0].state === 'TASK_KILLING';
        found.push({
          ...entry(slow[0]), key: `slow/${key}`, group: 'slow', state: killing ? 'stopping' : 'starting', look: 'warn',
          why: why(slow[0]) || (killing ? 'It was asked to end, and has not yet' : 'Its files or its image are being fetched'),
        });
      }
    }
  }
  return found;
}

/** Factor of the requested memory from which on a task is a danger for others on its machine, if it uses much in total. */
const MEMORY_FACTOR = 1.5;
/** Minimum of the memory that such a task uses above its request, in MiB. */
const MEMORY_MIB = 100;

/** Returns what uses much more memory than it has requested: one problem for each service, job or name of a task. @param {World} world @returns {Problem[]} */
function memoryProblems({ measured, machine, items }) {
  const over = measured.filter(({ task: { resources: { mem: wanted = 0 } }, mem }) => mem >= MEMORY_FACTOR * wanted && mem >= wanted + MEMORY_MIB);
  if (!over.length) return [];
  const owners = new Map(items.flatMap((item) => item.tasks.map((task) => [task.key, item])));
  return [...groupBy(over, ({ task }) => owners.get(task.key) ?? `${task.framework}/${task.name}`)].map(([owner, some]) => {
    const [{ task, mem }] = some.toSorted((a, b) => b.mem - a.mem);
    const most = `${some.length > 1 ? `${count(some.length, 'instance')} use more than requested. The largest uses` : 'It uses'} ${amount('mem', mem)} on ${machine(task.agent)}, and has requested ${amount('mem', task.resources.mem ?? 0)}`;
    const item = typeof owner === 'string' ? undefined : owner;
    return {
      key: `memory/${item ? problemKey(item) : owner}`, group: 'memory', state: 'over its memory', look: /** @type {const} */ ('warn'), at: 0, task, item, why: most,
      name: item?.name ?? task.name, role: task.role, href: item ? itemPath(item) : path('task', task.framework, task.id),
    };
  });
}

/** @param {Item} item */
export const itemPath = ({ kind, id, framework, alone }) => `${path(kind, ...id.split('/').filter(Boolean))}${alone ? '' : `?in=${encodeURIComponent(framework)}`}`;

/** Name of the items of each scheduler. @type {Record<string, import('./items.js').Kind>} */
export const KIND_OF = { services: 'service', jobs: 'job', cron: 'cron' };

/** Time after which a framework that accepts offers and runs nothing is listed. */
const IDLE_MS = 10_000;

/** @param {World} world @returns {Waiting[]} */
function waitingItems({ now, facts, frameworks, tasksOf, items, room, requestsOf, liveTasks }) {
  const known = new Map([...frameworks].map((one) => [one.id, one]));
  const said = new Set((facts?.waiting ?? []).map((one) => one.framework_id));
  const idle = (facts?.taking_offers ?? []).flatMap(({ framework_id, roles }) => {
    const framework = known.get(framework_id);
    if (!framework || framework.apiId || said.has(framework_id) || now - framework.since < IDLE_MS || liveTasks?.(framework_id) || tasksOf(framework_id).some(isLive)) return [];
    const of = roles.join() === '*' ? '' : ` for ${roles.join(', ')}`;
    return [{ key: `idle/${framework_id}`, name: framework.name, href: path('framework', framework_id), why: `accepts offers${of}, but runs nothing: it has no work, or needs more than one machine has free${liveTasks ? '' : ` (${room()})`}` }];
  });
  const waiting = (facts?.waiting ?? []).flatMap(({ framework_id, reasons }) => {
    const framework = known.get(framework_id);
    const apiId = framework?.apiId ?? '';
    if (apiId === 'services') return []; // its services say so themselves
    const itemOfId = (/** @type {string} */ id) => items.find((item) => item.framework === framework_id && item.id === id);
    const href = (/** @type {string} */ id) => (id && KIND_OF[apiId] ? path(KIND_OF[apiId], id) : path('framework', framework_id));
    return [
      ...requestsOf(framework_id).map(({ id, name, why }) => {
        const item = itemOfId(id);
        return { key: `${framework_id}/${name}`, name: item?.name ?? name, role: item?.role, why, href: item ? itemPath(item) : href(id) };
      }),
      ...reasons.map((why, i) => ({ key: `${framework_id}/${i}`, name: framework?.name ?? framework_id, why, href: href('') })),
    ];
  });
  return [...waiting, ...idle];
}

/** Number of failures with the same cause from which on they share a row. */
const ALIKE = 3;

/** Joins failures of a role that have the same name, or the same cause. @param {Problem[]} failures @returns {Problem[]} */
function joinFailures(failures) {
  const latest = (/** @type {Problem[]} */ some) => some.reduce((last, one) => (one.at > last.at ? one : last));
  const named = [...groupBy(failures, ({ name, group, role }) => `${group}/${role}/${name}`)].map(([key, some]) => (some.length > 1 ? { ...latest(some), key, joined: some.map((one) => one.key), state: `failed ${some.length} times` } : some[0]));
  return [...groupBy(named, ({ key, cause, role }) => (cause ? `${role}/${cause}` : key))].flatMap(([key, some]) => {
    if (some.length < ALIKE) return some;
    const alike = some.map(({ name, href }) => ({ name, href })).sort((a, b) => byName(a.name, b.name));
    return [{ ...latest(some), key: `alike/${key}`, name: `${alike[0].name} and ${some.length - 1} more`, href: `${path('work')}?which=bad`, state: `${some.length} failed`, why: some[0].cause ?? '', item: undefined, joined: some.flatMap((one) => one.joined ?? one.key), alike }];
  });
}

/** Says for how long a problem is muted. Empty: it is not. @param {Problem} problem @param {World} world */
function muteOf({ key, item }, { muted, now }) {
  const mute = muted.get(key);
  if (mute?.until) return now < mute.until ? `muted until ${soon(mute.until, now)}` : '';
  return mute && (Date.parse(item?.told.lastSuccess) || 0) < mute.at ? 'muted until it succeeds' : '';
}

/** Finds everything that is wrong, the worst first. The order changes only if a problem comes or goes. @param {World} world */
export function findProblems(world) {
  const { items, dismissed } = world;
  /** @type {Recovered[]} */
  const recovered = [];
  const problems = [...reportedProblems(world), ...taskProblems(world, recovered), ...memoryProblems(world)];
  for (const item of items) if (item.standing.past && !item.standing.group) recovered.push({ key: problemKey(item), name: item.name, role: item.role, href: itemPath(item), past: item.standing.past });
  // A service has one row.
  const broken = new Set(problems.filter(({ group }) => group !== 'memory' && group !== NOTE).map(({ item }) => item));
  const single = problems.filter(({ group, item }) => group !== 'memory' || !item || !broken.has(item));
  // Before failures are joined: a new one must not bring back those that were dismissed.
  const shown = single.filter((problem) => {
    const { key, at, name, role, href, dismissable } = problem;
    const muted = muteOf(problem, world);
    const past = dismissable && at <= (dismissed[key] ?? -1) ? 'dismissed' : muted;
    if (past) recovered.push({ key, name, role, href, past, muted: past === muted });
    return !past;
  });
  const open = [...shown.filter(({ dismissable }) => !dismissable), ...joinFailures(shown.filter(({ dismissable }) => dismissable))];
  open.sort((a, b) => RANKS.indexOf(a.group) - RANKS.indexOf(b.group) || byName(a.name, b.name) || (a.key < b.key ? -1 : 1));
  return { problems: open, waiting: waitingItems(world), recovered: recovered.sort((a, b) => byName(a.name, b.name)) };
}

/**
 * Sums the problems up: the worst kind is the title, the others follow in `rest`.
 * @param {Problem[]} problems @param {boolean} complete Whether everything has been checked.
 */
export function summary(problems, complete) {
  const groups = [...groupBy(problems.filter(({ group }) => group !== NOTE), ({ group }) => group)].sort(([a], [b]) => RANKS.indexOf(a) - RANKS.indexOf(b));
  const [first, ...rest] = groups.map(([group, some]) => count(some.reduce((sum, { alike, omitted = 0 }) => sum + (alike?.length ?? 1) + omitted, 0), GROUPS[group][0], GROUPS[group][1]));
  if (!first) return { title: complete ? 'All is well' : '', look: complete ? 'good' : 'open', rest };
  const look = groups[0][1].some((one) => one.look === 'bad') ? 'bad' : groups[0][1].some((one) => one.look === 'warn') ? 'warn' : 'busy';
  return { title: first, look, rest };
}
