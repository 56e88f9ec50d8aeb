// @ts-check
/** @file Services, jobs, scheduled jobs and other frameworks, and the page of one framework. */
import { call } from './api.js';
import { countsOf, facts, frameworks, isPartial, liveTasks, nameInRole, requestTasks, tally } from './cluster.js';
import { bdi, choice, confirm, h, heading, since, when } from './dom.js';
import { reasonsOf, requestsOf } from './explain.js';
import { pillLook } from './items.js';
import { age, frameworkLink, machineLink, pill, publishedLinks, results, roleTag, say, stateBar, taskLink } from './links.js';
import { KIND_OF, itemPath } from './problems.js';
import { healthLook, programOf, programPath } from './programs.js';
import { projectOf } from './reach.js';
import { isOperator, mayTearDown } from './rights.js';
import { leaveRun, spawnedActors } from './run.js';
import { allItems, schedule } from './schedulers.js';
import { hasFailed, isLive, isThere, isUnhealthy, why } from './states.js';
import { OVER } from './usage.js';
import { amounts, byName, capital, count, groupBy, path, withoutCommand } from './words.js';

/** @typedef {import('./cluster.js').Task} Task */
/** @typedef {import('./cluster.js').Framework} Framework */
/** @typedef {import('./items.js').Item} Item */

/** Maximum number of rows of a table. A filter finds the others. */
const ROWS = 300;

/** @param {Framework} framework */
const about = (framework) => [
  framework.ended ? ['ended ', when(framework.ended)] : ['connected for ', since(framework.since)],
  framework.user ? ` · as ${framework.user}` : '',
  framework.roles.join() === '*' ? '' : ` · ${framework.roles.length > 1 ? 'roles' : 'role'} ${framework.roles.join(', ')}`,
];

/** @param {Framework} framework */
const page = (framework) =>
  framework.webui && /^https?:\/\//.test(framework.webui)
    ? h('a', { href: framework.webui, rel: 'noreferrer', target: '_blank' }, 'Scheduler diagnostics')
    : null;

/** Tears down a framework with its tasks. @param {Framework} framework @param {number} live The number of its tasks. */
const end = (framework, live) => confirm(`Tear down ${nameInRole(framework.name, framework.roles.length > 1 ? undefined : framework.roles[0])}?`, h('p', {}, live ? `Its ${count(live, 'task')} ${live === 1 ? 'is' : 'are'} killed, and it cannot connect again.` : 'It cannot connect again.'), 'Tear down',
  () => call({ type: 'TEARDOWN', teardown: { framework_id: { value: framework.id } } }), true);

/** @param {string[]} words @param {any} rows */
const table = (words, rows) => h('table', {}, h('thead', {}, h('tr', {}, words.map((word) => h('th', {}, word)))), h('tbody', {}, rows));

/** The tables of items: title, columns, and the cells after the name. @type {[import('./items.js').Kind, string, string[], (item: Item) => any[]][]} */
const LISTS = [
  ['service', 'Services', ['Service', 'State', 'Ready', 'Address', 'Changed', 'Resources', 'Reason'], ({ told, standing, tasks }) =>
    [['ready', `${standing.ready} of ${standing.wanted}`], ['', publishedLinks(told)], ['changed', when(Date.parse(told.version))], ['', held(tasks)]]],
  ['cron', 'Scheduled jobs', ['Job', 'State', 'Schedule', 'Last success', 'Failures', 'Reason'], ({ told }) =>
    [['', schedule(told)], ['success', told.lastSuccess ? when(Date.parse(told.lastSuccess)) : '–'], ['failures', String(told.errorCount)]]],
  ['job', 'Jobs', ['Job', 'State', 'Number', 'User', 'Submitted', 'Resources', 'Reason'], ({ told, id, tasks }) =>
    [['number', id], ['user', told.user], ['submitted', when(Date.parse(told.scheduled))], ['', held(tasks)]]],
];

/** Returns the resources that tasks hold. @param {Task[]} some */
function held(some) {
  /** @type {Record<string, number>} */
  const sum = {};
  for (const task of some) if (isThere(task)) for (const [name, value] of Object.entries(task.resources)) sum[name] = (sum[name] ?? 0) + value;
  return Object.values(sum).some(Boolean) ? amounts(sum) : '';
}

/** Number of ended jobs of the same name whose results are shown. */
const RESULTS = 10;

/** Keeps the latest of the ended jobs with the same name, with the results of those before it. @param {Item[]} jobs */
function latestJobs(jobs) {
  /** @type {Map<Item, Item[]>} */
  const latest = new Map();
  for (const same of groupBy(jobs, ({ told, framework, role, id }) => (told.open || !told.name ? `${framework} ${id}` : `${framework}/${role}/${told.name}`)).values()) {
    same.sort((a, b) => Number(b.id) - Number(a.id));
    latest.set(same[0], same);
  }
  return latest;
}

/** Shows the items of one or all schedulers as tables. @param {Item[]} items */
function lists(items) {
  const jobs = latestJobs(items.filter(({ kind }) => kind === 'job'));
  const past = (/** @type {Item} */ item) => {
    const same = jobs.get(item) ?? [];
    return same.length > 1 ? h('td', {}, results(same.slice(0, RESULTS).map(({ id, standing }) => ({ bad: standing.look === 'bad', title: `job ${id} ${standing.word}` })))) : null;
  };
  const hasRoles = items.some(({ role }) => role !== '*');
  return LISTS.map(([kind, title, [first, ...columns], cells]) => {
    const all = kind === 'job' ? [...jobs.keys()] : items.filter((item) => item.kind === kind);
    // Jobs are shown from the latest on, all others by name. States do not change the order, so that rows keep their places.
    all.sort((a, b) => (kind === 'job' ? Number(b.id) - Number(a.id) : byName(projectOf(a.told), projectOf(b.told)) || byName(a.role, b.role) || byName(a.name, b.name)));
    const some = all.slice(0, ROWS);
    const hasReasons = some.some(({ standing }) => standing.why);
    const hasAddresses = some.some(({ told }) => told.published?.length);
    const isShown = (/** @type {string} */ word) => ({ Reason: hasReasons, Address: hasAddresses })[word] ?? true;
    const words = [first, ...(hasRoles ? ['Role'] : []), ...columns.filter(isShown)];
    const row = (/** @type {Item} */ item) => h('tr', { 'data-key': `${item.framework}/${item.id}`, class: projectOf(item.told) ? 'member' : '' },
      h('td', {}, h('a', { href: itemPath(item) }, bdi(item.name))), hasRoles ? h('td', { 'data-name': 'role' }, item.role) : null, h('td', {}, h('span.pill', { class: pillLook(item.standing) }, item.standing.word)),
      cells(item).filter((_, i) => isShown(columns[i + 1])).map(([name, value]) => (name === 'number' && past(item)) || h('td', { 'data-name': name || null }, value)),
      hasReasons ? h('td.reason-cell', { title: item.standing.why }, h('span', {}, bdi(item.standing.why))) : null);
    const rows = [...groupBy(some, ({ told, framework }) => projectOf(told) && `${framework} ${projectOf(told)}`)].map(([key, group]) => {
      const ready = group.filter(({ standing }) => ['good', 'done'].includes(standing.look)).length;
      const header = key && h('tr.project', { 'data-key': key }, h('td', { colspan: words.length }, h('b', {}, bdi(projectOf(group[0].told))), ` Compose project, ${ready} of ${count(group.length, 'service')} ready`));
      return [header, group.map(row)];
    });
    return some.length ? h('section', { 'data-key': kind }, h('h2', {}, title, h('span.quiet', {}, all.length > ROWS ? `the first ${ROWS} of ${all.length}` : all.length)), table(words, rows)) : null;
  });
}

/** Shows each deployed program as one row. @param {import('./programs.js').Program[]} programs @param {Item[]} items */
function programList(programs, items) {
  const [hasRoles, hasReasons] = [programs.some(({ role }) => role !== '*'), programs.some(({ reasons }) => reasons.length)];
  const ready = (/** @type {import('./programs.js').Instances | null} */ some) => (some ? `${some.ready} of ${some.wanted}` : '–');
  const row = (/** @type {import('./programs.js').Program} */ program) => {
    const parts = items.filter((item) => programOf([program], item));
    const why = capital(withoutCommand(program.reasons[0] ?? ''));
    return h('tr', { 'data-key': `${program.framework_id}/${program.name}` },
      h('td', {}, h('a', { href: programPath(program) }, program.name)), hasRoles ? h('td', { 'data-name': 'role' }, program.role) : null,
      h('td', {}, h('span.pill', { class: healthLook(program) }, program.health)),
      h('td', { 'data-name': 'hosts' }, ready(program.hosts)),
      h('td', { 'data-name': 'replicas' }, program.has_database ? 'PostgreSQL' : ready(program.replicas)),
      h('td', {}, parts.map(({ told }) => publishedLinks(told))), h('td', {}, held(parts.flatMap(({ tasks }) => tasks))),
      hasReasons ? h('td.reason-cell', { title: why }, h('span', {}, bdi(why))) : null);
  };
  const words = ['Program', hasRoles ? 'Role' : '', 'Health', 'Hosts', 'Replicas', 'Address', 'Resources', hasReasons ? 'Reason' : ''].filter(Boolean);
  return programs.length ? h('section', { 'data-key': 'programs' }, h('h2', {}, 'Programs', h('span.quiet', {}, programs.length)), table(words, programs.map(row))) : null;
}

/** @param {string[]} _ @param {() => void} redraw @param {URLSearchParams} query */
export function work(_, redraw, query) {
  leaveRun();
  const { byFramework } = tally();
  const { items, complete } = allItems(redraw);
  const text = (query.get('text') ?? '').toLowerCase();
  const bad = query.get('which') === 'bad';
  const role = query.get('role') ?? '';
  const isInRole = (/** @type {string[]} */ ...some) => !role || some.some((one) => one === role || one.startsWith(`${role}/`));
  const roles = [...new Set([...items.map((item) => item.role), ...[...frameworks.values()].flatMap((one) => one.roles), role])].filter(Boolean).sort(byName);
  const fits = (/** @type {string[]} */ ...names) => !text || names.some((name) => name.toLowerCase().includes(text));
  const row = (/** @type {Framework} */ framework) => {
    const { tasks = [], used = {} } = byFramework.get(framework.id) ?? {};
    const state = framework.ended ? ['ended', 'done'] : !framework.connected ? ['disconnected', 'warn'] : tasks.some(isUnhealthy) ? ['unhealthy tasks', 'bad'] : ['connected', 'good'];
    return h('tr', { 'data-key': framework.id }, h('td', {}, frameworkLink(framework.id)), h('td', { 'data-name': 'role' }, framework.roles.join(', ')), h('td', {}, h('span.pill', { class: state[1] }, state[0])),
      h('td', {}, stateBar(framework.ended ? tasks : tasks.filter(isLive), countsOf(framework.id))), h('td', {}, framework.ended ? when(framework.ended) : since(framework.since)), h('td', {}, liveTasks(framework.id) ? amounts(used) : ''), h('td', {}, framework.user));
  };
  const columns = ['Framework', 'Role', 'State', 'Tasks', 'For', 'Resources', 'User'];
  const all = [...frameworks.values()].filter((one) => isInRole(...one.roles)).sort((a, b) => byName(a.name, b.name) || b.since - a.since);
  const others = all.filter(({ ended, name, id }) => !ended && fits(name, id) && !bad);
  const ended = all.filter(({ ended, name, id }) => ended && fits(name, id) && !bad).sort((a, b) => (b.ended ?? 0) - (a.ended ?? 0));
  const programs = (facts?.programs ?? []).filter((one) => fits(one.name) && isInRole(one.role) && (!bad || ['warn', 'bad'].includes(healthLook(one))));
  const shown = items.filter((item) => !programOf(facts?.programs, item)).filter(({ name, id, role, standing }) => fits(name, id) && isInRole(role) && (!bad || standing.group || standing.look === 'bad'));
  const set = (/** @type {Record<string, string>} */ change) => {
    say(change);
    redraw();
  };
  return [
    heading('Work'),
    h('div.tools', {}, h('input', { type: 'search', placeholder: 'Filter by name', 'aria-label': 'Filter by name', value: query.get('text') ?? '', oninput: (/** @type {any} */ event) => set({ text: event.target.value }) }),
      choice([['all', !bad, () => set({ which: '' })], ['with problems', bad, () => set({ which: 'bad' })]]),
      roles.length > 1 ? h('select', { 'aria-label': 'Filter by role', onchange: (/** @type {any} */ event) => set({ role: event.target.value }) },
        h('option', { value: '', selected: !role }, 'All roles'), roles.map((one) => h('option', { value: one, selected: one === role }, one))) : null),
    complete ? null : h('p.quiet', {}, 'Asking the schedulers…'),
    programList(programs, items),
    lists(shown),
    others.length ? h('section', { 'data-key': 'frameworks' }, h('h2', {}, 'Frameworks', h('span.quiet', {}, others.length)), table(columns, others.slice(0, ROWS).map(row))) : null,
    !role && !all.some((one) => !one.ended) ? h('section.card.empty', {}, h('p', {}, 'No framework is connected. ', h('code', {}, 'tepui run'), ' starts a program, ',
      h('code', {}, 'tepui services'), ' keeps some running, ', h('code', {}, 'tepui cron'), ' runs them on a schedule.')) : null,
    !shown.length && !programs.length && !others.length && (text || bad || role) ? h('p.quiet', {}, bad ? 'Nothing has a problem.' : 'No matches') : null,
    ended.length ? h('details', { 'data-key': 'ended' }, h('summary', {}, count(ended.length, 'ended framework')), table(['Framework', 'Role', 'State', 'Tasks', 'Ended', 'Resources', 'User'], ended.slice(0, ROWS).map(row))) : null,
  ];
}

/** Unhealthy tasks come first, then running ones by name, then the latest. @param {Task} a @param {Task} b */
const urgent = (a, b) =>
  Number(isUnhealthy(b)) - Number(isUnhealthy(a)) || Number(isLive(b)) - Number(isLive(a)) ||
  (isLive(a) ? byName(a.name, b.name) || byName(a.id, b.id) : b.since - a.since);

/** Shows tasks as a table. On narrow screens, each row becomes a block. @param {Task[]} some @param {{machine?: boolean, framework?: boolean, usage?: import('./usage.js').Usage}} [columns] */
export function taskTable(some, { machine = true, framework = false, usage } = {}) {
  const used = (/** @type {Task} */ task) => {
    const last = usage?.of(task).at(-1);
    const over = last && last.mem > OVER * (task.resources.mem ?? 0);
    return h('td', { class: over ? 'over' : '', 'data-name': 'in use' }, last ? amounts({ cpus: last.cpus ?? 0, mem: last.mem }) : '–');
  };
  const reason = (/** @type {Task} */ task) => (hasFailed(task) || isUnhealthy(task) ? why(task) : '');
  const hasReasons = some.slice(0, ROWS).some(reason);
  const row = (/** @type {Task} */ task) => h('tr', { 'data-key': task.key },
    h('td', {}, taskLink(task), roleTag(task.role), task.id === task.name ? null : h('small.id', {}, bdi(task.run ?? task.id))),
    h('td', {}, pill(task)),
    framework ? h('td', {}, frameworkLink(task.framework)) : null,
    machine ? h('td', {}, machineLink(task.agent)) : null,
    h('td', {}, age(task)),
    h('td', {}, amounts(task.resources)),
    usage ? used(task) : null,
    hasReasons ? h('td.why', {}, reason(task) && bdi(reason(task))) : null);
  return table(['Task', 'State', framework ? 'Framework' : '', machine ? 'Machine' : '', 'For', 'Resources', usage ? 'In use' : '', hasReasons ? 'Reason' : ''].filter(Boolean), some.slice(0, ROWS).map(row));
}

/** @type {[string, string, (task: Task) => boolean][]} */
const CHOICES = [
  ['all', 'all', () => true],
  ['live', 'live', isLive],
  ['bad', 'with problems', (task) => hasFailed(task) || isUnhealthy(task)],
  ['ended', 'ended', (task) => !isLive(task)],
];

export const leave = leaveRun;

/** Shows one framework. @param {string[]} ids @param {() => void} redraw @param {URLSearchParams} query */
export function framework([id], redraw, query) {
  const framework = frameworks.get(id);
  if (!framework) return h('p', {}, 'The master does not know this framework. It keeps only the last ones that ended. ', h('a', { href: path('work') }, 'View all work'));
  document.title = framework.name;
  const isRun = framework.isRun && framework.connected && !framework.ended;
  if (!isRun) leaveRun();
  const { found } = requestTasks('framework', id, query.get('text') ?? '');
  const { tasks, used } = tally().byFramework.get(id) ?? { tasks: [], used: {} };
  const mine = KIND_OF[framework.apiId] ? allItems(redraw).items.filter((item) => item.framework === id) : [];
  const former = query.has('of') && mine.find((item) => item.id === query.get('of'));
  if (former) location.replace(itemPath(former)); // an address of an earlier version
  const filter = { text: query.get('text') ?? '', which: query.get('which') ?? (mine.length ? 'live' : 'all') };
  const set = (/** @type {Record<string, string>} */ change) => {
    say(change);
    redraw();
  };
  const text = filter.text.toLowerCase();
  const fits = CHOICES.find(([name]) => name === filter.which)?.[2] ?? isLive;
  const some = tasks.filter((task) => fits(task) && (!text || `${task.name} ${task.id} ${why(task)}`.toLowerCase().includes(text))).sort(urgent);
  const groups = mine.length || isPartial(id) ? [] : [...groupBy(tasks, (task) => task.name)].filter(([, group]) => group.length > 1);
  groups.sort(([a], [b]) => byName(a, b));
  return [
    h('p.path', {}, h('a', { href: path('work') }, 'Work'), ' /'),
    heading(bdi(framework.name), framework.connected || framework.ended ? null : h('span.pill.warn', {}, 'disconnected'), h('span.push'),
      framework.connected && !isRun && isOperator() ? h('a.button', { href: path('actors', 'scheduler', id) }, 'Actors') : null,
      framework.ended || !mayTearDown(id) ? null : h('button.ends', { onclick: () => end(framework, liveTasks(id)) }, 'Tear down…')),
    h('p.quiet', {}, about(framework), ` · ${amounts(used)}`, page(framework) && (!framework.apiId || isOperator()) ? [' · ', page(framework)] : '', ' · ', h('code.id', {}, id)),
    lists(mine),
    mine.length ? null : requestsOf(id).map(({ name }) => reasonsOf(id, name)),
    isRun ? spawnedActors(id, redraw) : null,
    mine.length || isRun ? h('h2', {}, 'Tasks') : null,
    stateBar(tasks.filter(isLive), countsOf(id)),
    groups.length > 1 && groups.length <= 40
      ? h('ul.groups', {}, groups.map(([name, group]) => h('li', { 'data-key': name },
        h('button.plain', { onclick: () => set({ text: name }), title: 'Show these' }, bdi(name)), stateBar(group))))
      : null,
    h('div.tools', {},
      h('input', { type: 'search', placeholder: 'Filter by name, id or reason', 'aria-label': 'Filter tasks', value: filter.text, oninput: (/** @type {any} */ event) => set({ text: event.target.value }) }),
      choice(CHOICES.map(([name, word]) => [word, filter.which === name, () => set({ which: name })])),
      h('span.quiet', {}, some.length > ROWS ? `the first ${ROWS} of ${count(some.length, 'task')}` : count(some.length, 'task'))),
    isPartial(id) ? h('p.quiet', {}, `${found > some.length ? `Only some of ${count(found, 'task')} are listed` : 'Only matching tasks are listed'}: those with problems first. Filter by name or id to find the others.`) : null,
    some.length ? taskTable(some) : h('p.quiet', {}, tasks.length ? 'No matches' : 'It has no tasks yet.'),
  ];
}
