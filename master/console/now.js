// @ts-check
/** @file Overview: what is wrong, what waits, and how much of the cluster is used. */
import { commands } from './adding.js';
import { agents, course, facts, frameworks, link, liveTasks, machineName, nameInRole, requestTasks, runningTasks, tally, tasks, totals } from './cluster.js';
import { attempt, bdi, choice, command, confirm, h, since } from './dom.js';
import { allChanges, changeLine, changesOf, mutedAlerts } from './history.js';
import { requestsOf } from './explain.js';
import { OTHERS, changedFields, hueOf, legend, machineLink, roleTag, say, taskLink } from './links.js';
import { beganWith, itemKey } from './items.js';
import { SECTIONS, findProblems, itemPath, sectionOf, summary } from './problems.js';
import { mayOperate } from './rights.js';
import { actionsOf, allItems, muteAlert, versionsOf } from './schedulers.js';
import { hasExited, hasFailed, isLive, isThere } from './states.js';
import { lastLines } from './tail.js';
import { amount, amounts, brief, count, exact, groupBy, hue, lasting, named, partOf, path } from './words.js';

/** @typedef {import('./problems.js').Problem} Problem */

const HOUR = 3_600_000;
/** Maximum number of problems, and of other entries, that are listed. */
const LISTED = 100;
/** Name of the entry in the browser's storage for dismissed failures. */
const DISMISSED = 'tepui.dismissed';

/** Returns the time of the last dismissed failure, by problem. @returns {Record<string, number>} */
function dismissed() {
  try {
    return JSON.parse(localStorage.getItem(DISMISSED) ?? '{}');
  } catch {
    return {};
  }
}

/** Hides a failure until the next one. @param {Problem} problem */
function dismiss({ key, joined = [key], at }) {
  const recent = Object.entries(dismissed()).filter(([, time]) => Date.now() - time < 48 * HOUR);
  localStorage.setItem(DISMISSED, JSON.stringify(Object.fromEntries([...recent, ...joined.map((key) => [key, at])])));
}

/** Times for which a problem can be muted, in minutes. */
const PERIODS = [['1 hour', '60'], ['8 hours', '480'], ['1 day', '1440'], ['1 week', '10080']];

/** Hides a problem for a time. @param {Problem} problem */
const mute = ({ key, name, item }) => confirm(`Mute ${nameInRole(name, item?.role)}?`, [
  h('p', {}, 'All users of the console see it under “muted” instead of here.'),
  h('label', {}, 'For ', h('select', { name: 'minutes' }, item?.kind === 'cron' ? h('option', { value: '' }, 'as long as it fails') : null, PERIODS.map(([word, value]) => h('option', { value }, word)))),
], 'Mute', (form) => muteAlert(key, name, String(form.get('minutes'))));

/** Returns the most that is free on one machine that gets tasks. */
function largestRoom() {
  const aside = new Set(facts?.agents_aside.map(({ id }) => id));
  const free = [...agents.values()].filter((agent) => !agent.deactivated && !aside.has(agent.id)).map(({ id, total }) => {
    const used = tally().byAgent.get(id)?.used ?? {};
    return { cpus: (total.cpus ?? 0) - (used.cpus ?? 0), mem: (total.mem ?? 0) - (used.mem ?? 0) };
  });
  const [largest] = free.sort((a, b) => b.cpus - a.cpus || b.mem - a.mem);
  return largest ? amounts(largest) : 'no machine gets tasks';
}

/** Maximum number of agents whose tasks are measured. */
const MEASURED_MAX = 30;
const MEASURE_MS = 15_000;
const memory = { at: 0, tasks: /** @type {{task: import('./cluster.js').Task, mem: number}[]} */ ([]) };

/** Returns the memory that tasks use. In large clusters, only the pages of tasks and machines show it. @param {() => void} redraw */
function usedMemory(redraw) {
  if (totals || agents.size > MEASURED_MAX) return [];
  if (Date.now() - memory.at > MEASURE_MS) {
    memory.at = Date.now();
    import('./usage.js').then(async ({ Usage }) => {
      const usage = new Usage();
      const live = [...tasks.values()].filter(isThere);
      await usage.measure(live);
      memory.tasks = live.flatMap((task) => usage.of(task).map(({ mem }) => ({ task, mem })));
      redraw();
    }, () => {});
  }
  return memory.tasks.filter(({ task }) => isThere(task));
}

/** Result of the last examination, for the menu. */
const latest = { at: 0, count: 0, look: '' };
/** Time after which the menu needs another examination. */
const LATEST_MS = 2000;

/** Returns the number of problems that affect users, and how serious they are. @param {() => void} redraw */
export function alarm(redraw) {
  if (Date.now() - latest.at > LATEST_MS) examine(redraw);
  return latest;
}

/** Returns everything that is wrong, and whether everything has been checked. @param {() => void} redraw */
function examine(redraw) {
  const { items, loose, complete } = allItems(redraw);
  const { byFramework } = tally();
  const tasksOf = (/** @type {string} */ id) => byFramework.get(id)?.tasks ?? [];
  const found = findProblems({
    now: Date.now(), facts, frameworks: [...frameworks.values()], tasksOf,
    // Until a scheduler has answered, it is unknown which tasks belong to its services and jobs.
    loose: (id) => loose.get(id) ?? (complete || !frameworks.get(id)?.apiId ? tasksOf(id) : []), items,
    machine: machineName, room: largestRoom, requestsOf, measured: usedMemory(redraw), dismissed: dismissed(), muted: mutedAlerts(redraw), liveTasks: totals ? liveTasks : undefined,
  });
  const { problems } = found;
  const checked = complete && Boolean(facts?.problems);
  const urgent = problems.filter((problem) => sectionOf(problem) === 'affects');
  Object.assign(latest, { at: checked ? Date.now() : 0, count: urgent.length, look: urgent.some(({ look }) => look === 'bad') ? 'bad' : 'warn' });
  return { ...found, items, complete: checked };
}

/** The problem whose details are shown. `null`: the first one will be opened. @type {string | null} */
let opened = null;

/** Returns the cause of a problem. If the reason is only an exit code, this is the last line of output. @param {Problem} problem @param {() => void} redraw */
function causeText({ why, cause, task }, redraw) {
  const last = task && !cause && hasExited(task) ? (lastLines(task, redraw) ?? '').split('\n').at(-1) : '';
  return last || why;
}

/** Returns the last change of a service before it failed, and whether the failures began with it. @param {Problem} problem @param {() => void} redraw */
function changeBefore({ item }, redraw) {
  if (item?.kind !== 'service') return null;
  const mine = changesOf(item, redraw);
  const failures = item.tasks.filter(hasFailed).map(({ since }) => since);
  const last = mine.at(-1);
  return last ? { last, began: beganWith(failures, last.entry.at_ms) } : null;
}

/** Shows a problem in one line, which opens to the whole reason, the last output, and what to do. @param {Problem} problem @param {() => void} redraw */
function line(problem, redraw) {
  const { key, name, role, href, state, look, at, task, item, alike } = problem;
  const open = opened === key;
  const lines = open && task ? lastLines(task, redraw) : '';
  const toggle = (/** @type {Event} */ { target }) => {
    const is = /** @type {HTMLDetailsElement} */ (target).open;
    if (is === (opened === key)) return;
    opened = is ? key : '';
    redraw();
  };
  // The first event has only the latest failures, and not when they began.
  if (open && item?.kind === 'service') requestTasks('framework', item.framework, itemKey(item.id));
  const before = open ? changeBefore(problem, redraw) : null;
  const versions = before?.began && item ? versionsOf(item, redraw) : null;
  const canRollBack = Boolean(versions?.[1]);
  const wanted = { service: canRollBack ? 'Roll back…' : 'Restart…', cron: 'Run now…', job: '' }[item?.kind ?? 'job'];
  const action = open && item && wanted ? actionsOf(item, redraw).find(([word]) => word === wanted) : undefined;
  return h('details', { 'data-key': key, name: 'problem', open, ontoggle: toggle },
    h('summary', {}, h('span', {}, h('a', { href }, bdi(name)), roleTag(role)), h('span.pill', { class: sectionOf(problem) === 'failed' ? 'failed' : look }, state), h('span.why', {}, bdi(causeText(problem, redraw))), at ? h('time.when', { title: exact(at) }, brief(at)) : h('span.when')),
    h('div.more', {}, lines === '' ? null : h('pre.lines', {}, lines ?? 'Reading the last output…'),
      before ? h('ul.changes', {}, changeLine(before.last)) : null,
      before?.began && item && versions?.[1] ? changedFields(versions[1], versions[0]) : null,
      alike ? h('p', {}, alike.slice(0, LISTED).map(({ name, href }, i) => [i ? ', ' : '', h('a', { href }, bdi(name))]), alike.length > LISTED ? ` and ${alike.length - LISTED} more` : '') : null,
      h('p.links', {}, action ? [h('button', { class: canRollBack ? 'main' : '', onclick: action[1] }, action[0]), ' '] : null, at ? ['for ', since(at), ' · '] : null,
        task ? [taskLink(task, isLive(task) ? 'View task' : 'View latest failure'), ' on ', machineLink(task.agent)] : h('a', { href }, 'View details'),
        problem.dismissable ? [' · ', h('button.plain', { onclick: () => (dismiss(problem), redraw()) }, 'Dismiss')] : mayOperate() ? [' · ', h('button.plain', { onclick: () => mute(problem) }, 'Mute…')] : null)));
}

/** Opens the first problem once, when everything has been checked. @param {Problem[]} problems */
function openFirst(problems) {
  const [first] = problems;
  if (opened !== null || !first) return;
  opened = first.key;
  // Its row may have been drawn closed.
  setTimeout(() => document.querySelector('.problems details')?.setAttribute('open', ''));
}

/** Number of changes, and of services by memory, beside the problems. */
const BESIDE = { changes: 5, memory: 3 };

/** Returns the largest users of memory. @param {import('./items.js').Item[]} items */
function largest(items) {
  if (!memory.tasks.length) return null;
  const owners = new Map(items.flatMap((item) => item.tasks.map((task) => [task.key, item])));
  const used = [...groupBy(memory.tasks.filter(({ task }) => isThere(task)), ({ task }) => owners.get(task.key) ?? `${task.role} ${task.name}`)].map(([owner, some]) => ({
    name: typeof owner === 'string' ? some[0].task.name : owner.name, role: some[0].task.role, href: typeof owner === 'string' ? path('task', some[0].task.framework, some[0].task.id) : itemPath(owner),
    mem: some.reduce((sum, { mem }) => sum + mem, 0), wanted: some.reduce((sum, { task }) => sum + (task.resources.mem ?? 0), 0),
  })).sort((a, b) => b.mem - a.mem);
  return used.length ? [h('h2', {}, 'Most memory'), h('ul.side', {}, used.slice(0, BESIDE.memory).map(({ name, role, href, mem, wanted }) => h('li', { 'data-key': href }, h('a', { href }, bdi(name)), roleTag(role), h('span.quiet', {}, partOf('mem', mem, wanted)))))] : null;
}

/** Selected grouping and period of the chart. @type {'framework' | 'role'} */
let by = 'framework';
let hours = 24;

/** @param {() => void} redraw */
function capacity(redraw) {
  const { total, used } = tally();
  const shares = Object.entries(course.at(-1)?.[by] ?? {});
  if (facts?.used) {
    const rest = Object.entries(used).map(([name, all]) => /** @type {const} */ ([name, all - shares.reduce((sum, [, part]) => sum + (part[name] ?? 0), 0)])).filter(([, value]) => value >= 0.001);
    if (rest.length) shares.push([OTHERS, Object.fromEntries(rest)]);
  }
  const rows = ['cpus', 'mem', 'disk', 'gpus'].filter((name) => total[name] > 0).map((name) => {
    const parts = shares.filter(([, amounts]) => amounts[name] > 0).sort((a, b) => b[1][name] - a[1][name]);
    return h('section.resource', { 'data-key': name },
      h('h3', {}, h('span', {}, named(name)), h('span.amount', {}, partOf(name, used[name] ?? 0, total[name])),
        h('b', {}, `${Math.round((100 * (used[name] ?? 0)) / total[name])} %`)),
      h('div.bar', { role: 'img', 'aria-label': parts.map(([who, amounts]) => `${who} ${amount(name, amounts[name])}`).join(', ') || 'free' },
        parts.map(([who, amounts]) => h('i', {
          'data-key': who, class: hueOf(who), title: `${who}: ${amount(name, amounts[name])}`, style: { width: `${(100 * amounts[name]) / total[name]}%` },
        }))),
      chart(name));
  });
  const set = (/** @type {Record<string, string>} */ change) => () => {
    say(change);
    redraw();
  };
  return [
    h('h2', {}, 'Capacity', choice([['by framework', by === 'framework', set({ by: '' })], ['by role', by === 'role', set({ by: 'role' })]]),
      choice([['hour', hours === 1, set({ hours: '1' })], ['day', hours === 24, set({ hours: '' })]]), h('a.small', { href: path('shares') }, 'Quotas')),
    h('div.capacity', {}, rows, failures()),
    legend(shares.map(([who]) => who)),
  ];
}

/** Returns samples of the selected period at equal distances. */
function spread() {
  const last = course.at(-1)?.at ?? 0;
  const first = Math.max(course[0]?.at ?? 0, last - hours * HOUR);
  /** @type {import('./cluster.js').Sample[]} */
  const samples = [];
  let i = 0;
  for (let step = 0; step <= 150; step++) {
    const at = first + ((last - first) * step) / 150;
    while (i + 1 < course.length && course[i + 1].at <= at) i += 1;
    if (course[i]) samples.push(course[i]);
  }
  return { first, last, samples };
}

/** Areas of the charts, which change slowly. @type {Map<string, {at: number, areas: {who: string, points: string}[]}>} */
const drawnAreas = new Map();
const AREAS_MS = 10_000;

/** Returns the used amount of a resource over time as areas, stacked by user. @param {string} name */
function areasOf(name) {
  const key = `${name} ${by} ${hours}`;
  const known = drawnAreas.get(key);
  if (known && Date.now() - known.at < AREAS_MS) return known.areas;
  const areas = stacked(name);
  drawnAreas.set(key, { at: Date.now(), areas });
  return areas;
}

/** @param {string} name */
function stacked(name) {
  const { samples } = spread();
  const x = (/** @type {number} */ i) => ((400 * i) / 150).toFixed(1);
  const top = Math.max(...samples.map((sample) => sample.total[name] ?? 0)) || 1;
  const known = new Set(samples.flatMap((sample) => Object.keys(sample[by])));
  const below = samples.map(() => 0);
  return [...known].slice(0, 30).flatMap((who) => {
    const bottom = [...below];
    samples.forEach((sample, i) => (below[i] += sample[by][who]?.[name] ?? 0));
    if (below.every((value, i) => value === bottom[i])) return [];
    const point = (/** @type {number} */ value, /** @type {number} */ i) => `${x(i)},${(40 - (40 * value) / top).toFixed(1)}`;
    // The line has steps, because allocations change at once.
    const edge = (/** @type {number[]} */ values) => values.flatMap((value, i) => (i ? [point(values[i - 1], i), point(value, i)] : [point(value, i)]));
    return [{ who, points: [...edge(below), ...edge(bottom).reverse()].join(' ') }];
  });
}

/** Shows the used amount of a resource over time. @param {string} name */
function chart(name) {
  const [first, last] = [Math.max(course[0]?.at ?? 0, (course.at(-1)?.at ?? 0) - hours * HOUR), course.at(-1)?.at ?? 0];
  if (last - first < 5000) return h('p.quiet.small', {}, 'There is no history yet.');
  const areas = areasOf(name).map(({ who, points }) => h('svg:polygon', { 'data-key': who, class: hue(who), points }));
  return h('div.course', {}, h('svg:svg', { viewBox: '0 0 400 40', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, areas),
    h('span', {}, `${lasting(last - first)} ago`), h('span', {}, 'now'));
}

/** Shows when tasks failed. */
function failures() {
  const { first, last, samples } = spread();
  const counts = samples.map((sample, i) => Math.max(0, sample.failed - (samples[i - 1] ?? sample).failed));
  const all = counts.reduce((sum, count) => sum + count, 0);
  if (!all) return null;
  const top = Math.max(...counts);
  return h('section.resource', { 'data-key': 'failures' }, h('h3', {}, h('span', {}, 'Failed tasks'), h('span.amount', {}, `in ${lasting(last - first)}`), h('b', {}, all)),
    h('div.course', {}, h('svg:svg.failures', { viewBox: '0 0 151 40', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      counts.map((count, i) => (count ? h('svg:rect', { x: i, width: 1, y: 40 - (36 * count) / top - 4, height: (36 * count) / top + 4 }) : null))),
    h('span', {}, `${lasting(last - first)} ago`), h('span', {}, 'now')));
}

/** Returns advice for an empty cluster, and for a large one. */
function beginning() {
  const at = facts?.master.address ?? location.host;
  if (totals) return h('p.quiet', {}, 'The cluster is large: this page only has sums, and the tasks that need attention. Search for the others by name.');
  if (!agents.size) {
    return h('section.card.empty', {}, h('h2', {}, 'There is no machine yet'),
      h('p', {}, 'Start an agent on each machine:'), command(commands([at], facts?.security)[1]), h('p', {}, h('a', { href: `${path('machines')}?add=1` }, 'With the package')));
  }
  if (!tasks.size) {
    return h('section.card.empty', {}, h('h2', {}, 'Nothing runs yet'), h('p', {}, 'Run a first task:'),
      command(`tepui run --master=${at} -- sh -c 'echo hello; sleep 60'`));
  }
  return null;
}

/** True if the first screen is drawn. It only has the summary; the charts follow. */
let seen = false;

/** @param {string[]} _ @param {() => void} redraw @param {URLSearchParams} query */
export function now(_, redraw, query) {
  by = query.get('by') === 'role' ? 'role' : 'framework';
  hours = Number(query.get('hours')) || 24;
  const charts = seen;
  if (!seen) {
    seen = true;
    redraw();
  }
  const { problems, waiting, recovered, items, complete } = examine(redraw);
  const { title, look, rest } = link.up ? summary(problems, complete) : { title: 'The master does not answer', look: 'bad', rest: [] };
  const there = totals?.machines ?? agents.size - (facts?.missing_agents ?? []).filter(({ id }) => agents.has(id)).length;
  const drained = (facts?.agents_aside ?? []).filter(({ id, drain }) => agents.has(id) && drain?.drained).length;
  const runs = `${count(runningTasks(), 'task')} running on ${count(there, 'machine')}${drained ? `, ${drained} drained` : ''}`;
  if (complete) openFirst(problems);
  const sections = Object.entries(SECTIONS).map(([section, title]) => {
    const some = problems.filter((problem) => sectionOf(problem) === section);
    return some.length ? h('section', { 'data-key': section }, h('h2', {}, title, h('span.quiet', {}, some.length)), h('div.problems', {}, some.slice(0, LISTED).map((problem) => line(problem, redraw))),
      some.length > LISTED ? h('p.quiet', {}, `and ${some.length - LISTED} more`) : null) : null;
  });
  const muted = recovered.filter((one) => one.muted).length;
  const folded = recovered.length ? h('details.folded', { 'data-key': 'recovered' }, h('summary', {}, [muted ? `${muted} muted` : '', recovered.length > muted ? `${recovered.length - muted} ended, recovered or dismissed` : ''].filter(Boolean).join(', ')),
      h('ul.waits', {}, recovered.slice(0, LISTED).map(({ key, name, role, href, past, muted }) => h('li', { 'data-key': key }, h('span', {}, h('a', { href }, bdi(name)), roleTag(role)),
        h('span.quiet', {}, bdi(past), muted && mayOperate() ? [' · ', h('button.plain', { onclick: () => attempt('Unmute', muteAlert(key, name, '0')) }, 'Unmute')] : null))))) : null;
  const changes = allChanges(redraw).slice(-BESIDE.changes).reverse();
  const beside = [
    changes.length ? [h('h2', {}, 'Last changes'), h('ul.changes', {}, changes.map(changeLine))] : null,
    waiting.length ? [h('h2', {}, 'Waiting'), h('ul.waits.side', {}, waiting.slice(0, LISTED).map(({ key, name, role, href, why }) => h('li', { 'data-key': key }, h('a', { href }, bdi(name)), roleTag(role), h('span', {}, bdi(why)))))] : null,
    largest(items),
  ];
  document.title = `${latest.count ? `(${latest.count}) ` : ''}${facts?.cluster ?? 'tepui'}`;
  return [
    h('section.verdict', { class: look }, h('h1', { tabindex: -1 }, title || runs),
      h('p', {}, title ? [...rest, runs, ...(muted ? [`${muted} muted`] : [])].join(' · ') : 'Checking for problems…', link.up ? '' : `, as of ${lasting(Date.now() - link.since)} ago`)),
    h('div.overview', {}, h('div', {}, sections, folded, beginning(), problems.length || !there || !complete ? null : h('p.quiet', {}, 'Nothing needs attention.')), h('aside', {}, beside)),
    (totals || agents.size) && charts ? capacity(redraw) : null,
  ];
}
