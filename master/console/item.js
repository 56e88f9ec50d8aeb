// @ts-check
/** @file The page of a service, a job or a scheduled job: its state and commands, instances, output, definition and versions. */
import { act, json } from './api.js';
import { add, agents, facts, machineName, nameInRole, requestTasks } from './cluster.js';
import { Looks, bdi, confirm, h, heading, since, when } from './dom.js';
import { age, changedFields, frameworkLink, machineLink, pill, publishedLinks, results, say, taskPath } from './links.js';
import { reasonsOf } from './explain.js';
import { authorOf, changesOf } from './history.js';
import { beganWith, itemKey, pillLook, runsOf } from './items.js';
import { Log, outputOf } from './logs.js';
import { requestName } from './problems.js';
import { healthLook, programOf, programPath } from './programs.js';
import { nameOf, projectOf, volumesOf } from './reach.js';
import { VERSIONS, actionsOf, allItems, appPage, mayChangeItem, outdate, restore, schedule, versionsOf } from './schedulers.js';
import { hasExited, hasFailed, isLive, isThere, isUnhealthy, why } from './states.js';
import { lastLines, whyUnread } from './tail.js';
import { OVER, Usage } from './usage.js';
import { amount, amounts, brief, byName, count, exact, isolated, groupBy, lasting, partOf, path } from './words.js';

/** @typedef {import('./cluster.js').Task} Task */
/** @typedef {import('./items.js').Item} Item */
/** @typedef {import('./items.js').Kind} Kind */

const USE_MS = 3000;
/** Maximum number of live and of ended instances in the tables, and of those whose last output is shown. */
const ROWS = 200;
const ENDED = 50;
const OUTPUTS = 12;
/** Maximum number of tasks whose output is shown together. */
const LOGS = 10;

const looks = new Looks(USE_MS);
let usage = new Usage();
/** What the scheduler of a service tells about each instance, by task id. @type {Map<string, any>} */
let reports = new Map();
/** @type {Log | null} */ let log = null;
/** Task and file names of the log. */
let logged = '';
/** The failure whose output is shown. It stays the same while instances are restarted. @type {Task | null} */
let failure = null;

/** Cancels the requests of this view. */
export function leave() {
  looks.end();
  log?.stop();
  [log, logged, failure, usage, reports] = [null, '', null, new Usage(), new Map()];
}

/** @param {Task[]} some */
const urgent = (some) => some.toSorted((a, b) => Number(isUnhealthy(b)) - Number(isUnhealthy(a)) || Number(isLive(b)) - Number(isLive(a)) || (isLive(a) ? byName(a.id, b.id) : b.since - a.since));

/** Shows an amount in red if it exceeds the request. @param {string} name @param {number | undefined} used @param {number} wanted */
const used = (name, used, wanted) => (used === undefined ? amount(name, wanted) : h('span', { class: used > OVER * wanted && name === 'mem' ? 'over' : '' }, partOf(name, used, wanted)));

/** Returns links to the ports of a task. @param {Task} task */
export function addresses(task) {
  const agent = agents.get(task.agent);
  const host = agent?.address.replace(/:\d+$/, '') ?? '';
  return task.ports.split(', ').filter(Boolean).map((port, i) => [i ? ', ' : '', /^\d+$/.test(port) && host && isThere(task) ? h('a', { href: `http://${host}:${port}/`, target: '_blank', rel: 'noreferrer' }, `${host}:${port}`) : port]);
}

/** Shows the reason of a task that failed, and the last line that it has written. @param {Task} task @param {boolean} reads Whether its output is read. @param {() => void} redraw */
function lastOutput(task, reads, redraw) {
  const said = hasFailed(task) || isUnhealthy(task) ? why(task) : '';
  const failures = isUnhealthy(task) ? reports.get(task.id)?.healthCheckResults?.[0]?.consecutiveFailures : 0;
  return h('td.last', {}, said ? h('span.why', {}, bdi(said), failures > 1 ? `, ${failures} times in a row` : '') : null, h('code', {}, reads ? (lastLines(task, redraw) ?? '').split('\n').at(-1) : ''));
}

/** Returns how long a task has run. The master does not remember the start of one whose health has changed, but its scheduler does. @param {Task} task */
const ageOf = (task) => (reports.get(task.id)?.startedAt ? since(Date.parse(reports.get(task.id).startedAt)) : age(task));

/** Returns how long an ended task has run. Unknown after health checks, because the master keeps only the last status of each state. @param {Task} task */
function ranFor({ statuses, since }) {
  const start = statuses.find(({ state, healthy }) => state === 'TASK_RUNNING' && healthy === undefined)?.at;
  return !start ? '–' : since - start < 1000 ? 'under 1 s' : lasting(since - start);
}

/** Returns the time of a run of a scheduled job, and which retry it is: both are part of its id. @param {string} id */
function runName(id) {
  const [, time, attempt] = /^ct:(\d+):(\d+):/.exec(id) ?? [];
  return time ? `${new Date(Number(time)).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' })}${Number(attempt) ? `, retry ${attempt}` : ''}` : id;
}

/** Returns what failures have in common: the last line of output, or else the reason. Tasks without a failure are alone. @param {Task} task @param {() => void} redraw */
function causeOfTask(task, redraw) {
  if (!hasFailed(task)) return task.key;
  const last = hasExited(task) ? (lastLines(task, redraw) ?? '').split('\n').at(-1) : '';
  return last || why(task);
}

/** Number of ended runs that are shown as marks. */
const RESULTS = 20;

/** Shows how the last runs of a scheduled job have ended. @param {Item} item */
function lastRuns({ tasks }) {
  const ended = tasks.filter((task) => !isLive(task)).sort((a, b) => b.since - a.since).slice(0, RESULTS);
  return ended.length > 1 ? h('p', {}, results(ended.map((task) => ({ bad: hasFailed(task), href: taskPath(task), title: `${runName(task.id)}: ${hasFailed(task) ? why(task) || 'failed' : 'ended'}, ran for ${ranFor(task)}` })))) : null;
}

/** @param {Item} item @param {() => void} redraw */
function instances(item, redraw) {
  const { tasks, kind, standing } = item;
  const all = urgent(tasks);
  const live = all.filter(isLive);
  // Equal failures are one row with their number.
  const past = all.filter((task) => !isLive(task)).slice(0, ENDED);
  const ended = [...groupBy(past.map((task) => ({ task, cause: causeOfTask(task, redraw) })), ({ cause }) => cause).values()].map((some) => ({ task: some[0].task, times: some.length }));
  const what = kind === 'service' ? 'Instance' : 'Run';
  const head = (/** @type {string[]} */ words) => h('thead', {}, h('tr', {}, words.map((word) => h('th', {}, word))));
  const first = (/** @type {Task} */ task, times = 1) => [h('td', {}, h('a', { href: taskPath(task), title: task.id }, bdi(kind === 'cron' ? runName(task.id) : task.run ?? task.id))), h('td', {}, pill(task), times > 1 ? h('b', { title: 'Equal failures' }, ` ${times} times`) : null), h('td', {}, machineLink(task.agent))];
  // Missing instances have rows, too, so that the table keeps its height while they are replaced.
  const missing = Math.min(ROWS, Math.max(0, (standing.wanted ?? 0) - Math.max(live.length, standing.ready ?? 0)));
  const gap = (/** @type {number} */ i) => h('tr', { 'data-key': `missing/${i}` }, h('td', {}, '–'), h('td', {}, h('span.pill.done', {}, 'missing')), h('td'), h('td'), h('td'), h('td'), h('td'), h('td'));
  return [
    live.length + missing ? h('table', {}, head([what, 'State', 'Machine', 'Address', 'Age', 'CPU', 'Memory', 'Last output']), h('tbody', {}, live.slice(0, ROWS).map((task, i) => {
      const last = usage.of(task).at(-1);
      return h('tr', { 'data-key': task.key }, first(task), h('td', {}, addresses(task)), h('td', {}, ageOf(task)),
        h('td', { 'data-name': 'CPU' }, used('cpus', last?.cpus ?? undefined, task.resources.cpus ?? 0)), h('td', { 'data-name': 'memory' }, used('mem', last?.mem, task.resources.mem ?? 0)), lastOutput(task, i < OUTPUTS, redraw));
    }), Array.from({ length: missing }, (_, i) => gap(i)))) : h('p.quiet', {}, kind === 'service' ? 'No instance is running.' : 'No run is in progress.'),
    reasonsOf(item.framework, requestName(item)),
    ended.length ? [h('h2', {}, `Ended ${what.toLowerCase()}s`), h('table', {}, head([what, 'State', 'Machine', 'Ended', 'Ran for', 'Reason and last output']), h('tbody', {}, ended.map(({ task, times }, i) =>
      h('tr', { 'data-key': task.key }, first(task, times), h('td', {}, age(task)), h('td', { 'data-name': 'ran for' }, ranFor(task)), lastOutput(task, i < OUTPUTS, redraw)))))] : null,
  ];
}

/** @param {Item} item @param {() => void} redraw @param {URLSearchParams} query */
function logs({ id, tasks, standing }, redraw, query) {
  const all = urgent(tasks);
  if (!all.length) return h('p.quiet', {}, 'There is no output yet.');
  const file = query.get('file') ?? '';
  const one = all.find((task) => task.id === query.get('task'));
  const live = all.filter(isThere);
  if (standing.task && hasFailed(standing.task)) failure ??= standing.task;
  const shown = one ? [one] : failure ? [failure] : (live.length ? live : all).slice(0, LOGS);
  const key = `${shown.map((task) => task.id)}/${file}`;
  if (key !== logged) {
    log?.stop();
    logged = key;
    log = new Log(outputOf(shown, file, true), query);
    log.element.setAttribute('data-key', `log/${key}`);
  } else log?.show(query);
  const set = (/** @type {string} */ name) => (/** @type {any} */ { target }) => {
    say({ [name]: target.value, at: '' });
    redraw();
  };
  return [
    h('div.tools', { 'data-key': id }, h('label.inline', {}, 'From ', h('select', { onchange: set('task') }, h('option', { value: '', selected: !one }, failure ? 'latest failure' : shown.length > 1 || !one ? `${count(Math.min(LOGS, live.length || all.length), live.length ? 'running task' : 'latest task')}` : 'all tasks'),
      all.slice(0, 50).map((task) => h('option', { value: task.id, selected: task === one }, `${task.id} on ${machineName(task.agent)}`)))),
    h('label.inline', {}, 'File ', h('select', { onchange: set('file') }, ['', 'stdout', 'stderr'].map((name) => h('option', { value: name, selected: name === file }, name || 'stdout and stderr'))))),
    log?.element,
  ];
}

/** Describes a health check of Marathon. @param {any} check */
function checkWords(check) {
  const what = check.command?.value ?? `${check.protocol.replace('MESOS_', '')} ${check.path ?? ''} ${check.port ? `on port ${check.port}` : check.portIndex ? `on the port with the index ${check.portIndex}` : 'on the first port'}`;
  return [h('code', {}, what), `, every ${check.intervalSeconds} s, unhealthy after ${count(check.maxConsecutiveFailures || 1, 'failure')}`];
}

/** @param {Item} item @returns {[string, any][]} */
function definitionRows({ kind, told }) {
  const code = (/** @type {any} */ text) => (text ? h('pre.command', {}, text) : null);
  const env = (/** @type {Record<string, any>} */ all) => (Object.keys(all ?? {}).length ? Object.entries(all).map(([name, value]) => h('div', {}, h('code', {}, `${name}=${typeof value === 'string' ? value : JSON.stringify(value)}`))) : null);
  const constraints = (told.constraints ?? []).map((/** @type {any[]} */ one) => h('div', {}, h('code', {}, one.join(':'))));
  if (kind === 'job') {
    const { cpu, memMB, diskMB, gpu, ports } = told.resources;
    return [['Command', code(told.cmd)], ['Resources', `${amounts({ cpus: cpu, mem: memMB, disk: diskMB, gpus: gpu })}${ports ? `, ${count(ports, 'port')}` : ''}`], ['Array', told.array], ['Priority', told.priority || null],
      ['Application', told.appid === 'default' ? null : told.appid], ['User', told.user], ['Environment', env(told.props)], ['Tags', told.tags?.join(', ')], ['Submitted', when(Date.parse(told.scheduled))]];
  }
  if (kind === 'cron') {
    return [['Command', code([told.command, ...(told.arguments ?? [])].join(' '))], ['Schedule', told.schedule ? schedule(told) : null], ['Time zone', told.scheduleTimeZone], ['After', told.parents?.join(', ')],
      ['Resources', amounts({ cpus: told.cpus, mem: told.mem, disk: told.disk })], ['Retries', String(told.retries)], ['Time limit', told.maxCompletionTime ? `${told.maxCompletionTime} s` : null], ['Image', told.container?.image],
      ['User', told.runAsUser], ['Constraints', constraints.length ? constraints : null], ['Environment', env(Object.fromEntries((told.environmentVariables ?? []).map((/** @type {any} */ one) => [one.name, one.value])))]];
  }
  const strategy = told.upgradeStrategy;
  return [
    ['Command', code(told.cmd ?? told.args?.join(' '))], ['Image', told.container?.docker?.image], ['Instances', String(told.instances)], ['Resources of each', amounts({ cpus: told.cpus, mem: told.mem, disk: told.disk, gpus: told.gpus })],
    ['Health checks', told.healthChecks?.length ? told.healthChecks.map((/** @type {any} */ check) => h('div', {}, checkWords(check))) : 'None: an instance is healthy while it runs'],
    ['Ports', told.portDefinitions?.length ? told.portDefinitions.map((/** @type {any} */ port) => h('div', {}, `${port.name ?? 'port'}: ${port.port} for load balancers, ${port.protocol}`)) : null],
    ['Constraints', constraints.length ? constraints : null], ['Starts after', told.dependencies?.length ? told.dependencies.join(', ') : null],
    ['Upgrades', strategy ? `at least ${Math.round(100 * strategy.minimumHealthCapacity)} % of the instances stay up, at most ${Math.round(100 * strategy.maximumOverCapacity)} % are added` : null],
    ['User', told.user], ['Environment', env(told.env)], ['Labels', env(Object.fromEntries(Object.entries(told.labels ?? {}).filter(([key]) => !/^(tepui|com\.docker\.compose)\./.test(key))))],
  ];
}

/** Fields of an app that are not part of its definition. */
const STATE = new Set(['tasksComplete', 'tasksHealthy', 'tasksReady', 'published', 'tasksRunning', 'tasksStaged', 'tasksUnhealthy', 'deployments', 'status', 'lastTaskFailure', 'readinessCheckResults', 'versionInfo', 'version', 'ports']);

/** Changes the definition of a service as JSON. @param {Item} item @param {string} text @param {() => void} redraw */
const edit = (item, text, redraw) => confirm(`Edit ${nameInRole(item.name, item.role)}`, [
  h('p', {}, 'Its instances are replaced according to its upgrade strategy, unless only their number changes.'),
  h('textarea', { name: 'definition', rows: 24, spellcheck: 'false', 'aria-label': 'Definition' }, text),
], 'Save', async (form, force) => {
  const changed = JSON.parse(String(form.get('definition')));
  await act(appPage(item, `?partialUpdate=false&force=${force}`), 'PUT', changed);
  outdate(item.framework, redraw);
});

/** @param {Item} item @param {() => void} redraw */
function definition(item, redraw) {
  const told = item.kind === 'service' ? Object.fromEntries(Object.entries(item.told).filter(([name]) => !STATE.has(name))) : item.told;
  const raw = JSON.stringify(told, null, 2);
  return [item.kind === 'service' && mayChangeItem(item) ? h('p', { 'data-key': 'edit' }, h('button', { onclick: () => edit(item, raw, redraw) }, 'Edit…')) : null,
    h('dl.definition', { 'data-key': 'definition' }, definitionRows(item).filter(([, value]) => value).map(([name, value]) => h('div', { 'data-key': name }, h('dt', {}, name), h('dd', {}, value)))),
    h('details', { 'data-key': 'json' }, h('summary', {}, 'As JSON'), h('pre.command', {}, raw))];
}

/** Shows what happens beside what has changed before. @param {Item} item @param {boolean} began Whether the failures began with the last change. @param {() => void} redraw */
function causes(item, began, redraw) {
  const { task } = item.standing;
  const lines = task ? lastLines(task, redraw) : '';
  if (!item.standing.group || !task) return null;
  const versions = versionsOf(item, redraw);
  const [last, previous] = versions ?? [];
  const at = Date.parse(item.told.version);
  // The scheduler gives the version the time of the change.
  const change = changesOf(item, redraw).findLast(({ entry }) => Math.abs(entry.at_ms - at) < 5000);
  return h('div.two.causes', { 'data-key': 'causes' },
    h('section', {}, h('h2', {}, 'Last output'), lines === '' ? h('p.quiet', {}, whyUnread(task) ?? 'It has written nothing.') : h('pre.lines', {}, lines ?? 'Reading the last output…')),
    h('section', {}, h('h2', {}, 'What changed before'), began ? h('p', {}, h('b', {}, 'It began with this version.')) : null,
      h('p', {}, `Version of ${brief(at)}`, change ? [', by ', h('b', {}, bdi(authorOf(change.entry)))] : null),
      last && previous ? changedFields(previous, last) : null,
      versions && !previous ? h('p.quiet', {}, 'There is no earlier version.') : null));
}

/** Compares each version of a service with the one before it. @param {Item} item @param {() => void} redraw */
function history(item, redraw) {
  const all = versionsOf(item, redraw);
  if (!all) return h('p.quiet', {}, 'Reading the versions…');
  return h('table', {}, h('thead', {}, h('tr', {}, ['Version', 'Changes', ''].map((word) => h('th', {}, word)))), h('tbody', {}, all.map((version, i) => {
    const changes = all[i + 1] ? changedFields(all[i + 1], version) : null;
    return h('tr', { 'data-key': version.version }, h('td', {}, exact(Date.parse(version.version)), ' ', version.version === item.told.version ? h('span.pill.good', {}, 'current') : null),
      h('td', {}, changes ?? h('span.quiet', {}, i === all.length - 1 && all.length < VERSIONS ? 'first version' : ''), changes?.length === 0 ? h('span.quiet', {}, 'restarted, no changes') : null),
      h('td', {}, version.version === item.told.version || !mayChangeItem(item) ? null : h('button', { onclick: () => restore(item, version.version, redraw) }, 'Roll back to this…')));
  })));
}

/** Says who has paused a schedule. @param {Item} item @param {() => void} redraw */
function pausedBy(item, redraw) {
  const entry = changesOf(item, redraw).findLast(({ entry }) => ['disable_schedule', 'enable_schedule', 'set_schedule'].includes(entry.action))?.entry;
  return h('p.reason', {}, 'No run starts by itself until the schedule is resumed.', entry?.action === 'disable_schedule' ? [' Paused by ', h('b', {}, bdi(authorOf(entry))), ' ', when(entry.at_ms), '.'] : null);
}

/** @type {Record<string, [string, (item: Item, redraw: () => void, query: URLSearchParams) => any]>} */
const TABS = { '': ['Instances', instances], logs: ['Logs', logs], definition: ['Definition', definition], versions: ['Versions', history] };

/** Shows how a service is reached, and where its data is. @param {Item} item */
function reach({ id, role, told, tasks }) {
  const volumes = volumesOf(told);
  const [latest] = urgent(tasks);
  const machines = [...new Set((tasks.some(isLive) ? tasks.filter(isLive) : latest ? [latest] : []).map((task) => task.agent))];
  const isAway = volumes.length > 0 && machines.some((agent) => !agents.has(agent));
  const hasName = projectOf(told) || told.published?.length || told.container?.portMappings?.length;
  /** @type {[string, any][]} */
  const all = [
    ['Address', told.published?.length && publishedLinks(told)],
    ['Name in the cluster', hasName && h('code', {}, nameOf(id))],
    ['Project', projectOf(told) && h('a', { href: `${path('work')}?${new URLSearchParams({ text: `${id.split('/')[1]}/`, ...(role !== '*' && { role }) })}` }, bdi(projectOf(told)))],
    ['Volumes', volumes.length && volumes.map(({ name, path }) => h('div', {}, name ? [bdi(name), ' at '] : '', h('code', {}, path)))],
    ['Data on', volumes.length && machines.length && machines.map((agent, i) => [i ? ', ' : '', machineLink(agent)])],
  ];
  return [
    h('dl.facts', { 'data-key': 'reach' }, all.filter(([, value]) => value).map(([name, value]) => h('div', { 'data-key': name }, h('dt', {}, name), h('dd', {}, value)))),
    isAway ? h('p.quiet', { 'data-key': 'away' }, 'If the machine with its data is lost for good, ', h('code', {}, 'tepui services abandon'), ' starts it elsewhere with empty volumes.') : null,
  ];
}

/** What an item is called. @type {Record<Kind, string>} */
const NOUNS = { service: 'service', job: 'job', cron: 'scheduled job' };

/** @param {Kind} kind @param {string[]} ids @param {() => void} redraw @param {URLSearchParams} query */
function view(kind, ids, redraw, query) {
  const id = kind === 'service' ? `/${ids.join('/')}` : ids.join('/');
  const { items, complete, silent } = allItems(redraw);
  const item = items.find((one) => one.kind === kind && one.id === id && (query.get('in') ?? one.framework) === one.framework && (query.get('role') ?? one.role) === one.role);
  const back = h('p.path', {}, h('a', { href: path('work') }, 'Work'), ' /');
  if (!item) {
    return [back, heading(bdi(id.replace(/^\//, ''))), h('p', {}, !complete ? 'Asking the scheduler…' : silent.size ? [...silent.values()].join(' ') : `There is no ${NOUNS[kind]} of this name. It may have been removed. `, complete ? h('a', { href: path('work') }, 'View all work') : null)];
  }
  const { standing, told, tasks, name } = item;
  const same = (/** @type {Item} */ one) => one.kind === kind && one.id === id && one.framework === item.framework;
  looks.begin(`${kind}/${item.framework}/${id}`, async () => {
    const instances = kind === 'service' ? json(appPage(item, '/tasks')).then(({ tasks }) => (reports = new Map(tasks.map((/** @type {any} */ one) => [one.id, one])))) : null;
    await Promise.allSettled([instances, usage.measure(allItems(redraw).items.find(same)?.tasks ?? [])]);
    redraw();
  }, leave);
  document.title = `${isolated(name)} ${standing.word}`;
  requestTasks('framework', item.framework, kind === 'job' ? `job-${id}-` : itemKey(id));
  const began = kind === 'service' && Boolean(standing.group) && beganWith(tasks.filter(hasFailed).map((task) => task.since), Date.parse(told.version)) && Boolean(versionsOf(item, redraw)?.[1]);
  const live = tasks.filter(isThere);
  const wanted = live.reduce((sum, task) => add(sum, task.resources), /** @type {Record<string, number>} */ ({}));
  const now = usage.sum(live);
  const changed = kind === 'service' ? Date.parse(told.version) : kind === 'job' ? Date.parse(told.scheduled) : 0;
  /** @type {[string, any][]} */
  const known = [
    kind === 'service' ? ['Ready', `${standing.ready} of ${standing.wanted}`] : told.array ? ['Runs ended', `${runsOf(told.array) - told.open} of ${runsOf(told.array)}`] : ['Running', live.length && count(live.length, 'run')],
    ...(live.length ? /** @type {[string, any][]} */ ([['CPU', used('cpus', now?.cpus, wanted.cpus ?? 0)], ['Memory', used('mem', now?.mem, wanted.mem ?? 0)]]) : []),
    kind === 'cron' ? ['Schedule', schedule(told)] : [kind === 'service' ? 'Changed' : 'Submitted', when(changed)],
    kind === 'cron' ? ['Runs', `${told.successCount} succeeded, ${told.errorCount} failed`] : [standing.word.charAt(0).toUpperCase() + standing.word.slice(1), !standing.at ? null : standing.look === 'done' || kind === 'job' && !told.open ? when(standing.at) : ['for ', since(standing.at)]],
    ['Role', item.role],
    ['User', kind === 'job' && told.user],
    ['Scheduler', frameworkLink(item.framework)],
  ];
  const program = programOf(facts?.programs, item);
  const tab = TABS[query.get('tab') ?? ''] ? query.get('tab') ?? '' : '';
  const here = path(kind, ...ids);
  const scope = item.alone ? '' : `in=${encodeURIComponent(item.framework)}`;
  return [
    back,
    heading(bdi(name), h('span.pill', { class: pillLook(standing) }, standing.word, standing.wanted === undefined ? '' : `, ${standing.ready} of ${standing.wanted}`), h('span.push'),
      actionsOf(item, redraw).map(([word, onclick, ends]) => h('button', { 'data-key': word, class: ends ? 'ends' : began && word === 'Roll back…' ? 'main' : '', onclick }, word))),
    program ? h('p', { 'data-key': 'program' }, 'Part of the program ', h('a', { href: programPath(program) }, program.name), ' ', h('span.pill', { class: healthLook(program) }, program.health)) : null,
    standing.word === 'paused' ? pausedBy(item, redraw) : null,
    standing.why ? h('p.reason', { class: standing.look === 'bad' ? 'bad' : '' }, bdi(standing.why)) : null,
    kind === 'service' ? causes(item, began, redraw) : kind === 'cron' ? lastRuns(item) : null,
    h('dl.facts', {}, known.filter(([, value]) => value).map(([name, value]) => h('div', { 'data-key': name }, h('dt', {}, name), h('dd', {}, value)))),
    kind === 'service' ? reach(item) : null,
    h('nav.tabs', { 'aria-label': 'Parts of this page' }, Object.entries(TABS).filter(([one]) => one !== 'versions' || kind === 'service').map(([one, [word]]) => h('a', {
      'data-key': one, 'aria-current': one === tab ? 'page' : null, 'data-shortcut': one === 'logs' ? 'l' : null, href: `${here}${one || scope ? '?' : ''}${[one && `tab=${one}`, scope].filter(Boolean).join('&')}`,
    }, !one && kind !== 'service' ? 'Runs' : word))),
    TABS[tab][1](item, redraw, query), // not within another element, which would move the log and lose its position
  ];
}

/** @typedef {(ids: string[], redraw: () => void, query: URLSearchParams) => any} View */
/** @type {View} */ export const service = (...told) => view('service', ...told);
/** @type {View} */ export const job = (...told) => view('job', ...told);
/** @type {View} */ export const cron = (...told) => view('cron', ...told);
