// @ts-check
/** @file One task: its state and reason, its events, its resources and definition, its files and output. */
import { act, json } from './api.js';
import { agents, frameworks, nameInRole, ofTask, requestTasks, sandbox, siblings, tasks } from './cluster.js';
import { Looks, bdi, confirm, h, heading, when } from './dom.js';
import { addresses } from './item.js';
import { age, frameworkLink, machineLink, pill, taskLink } from './links.js';
import { Log, outputOf } from './logs.js';
import { itemPath } from './problems.js';
import { mayEnter, mayKill } from './rights.js';
import { itemOf } from './schedulers.js';
import { hasFailed, isLive, isThere, isUnhealthy, reasonWords, stateLook, stateWord, why } from './states.js';
import { Terminal } from './terminal.js';
import { OVER, Usage } from './usage.js';
import { amount, bytes, clock, count, exact, isolated, lasting, partOf, path } from './words.js';

/** @typedef {import('./cluster.js').Task} Task */

const USE_MS = 3000;
/** Stands for the terminal in place of a file name. No file has this name. */
const TERMINAL = '/terminal';
/** Maximum number of files that are listed. */
const FILES_MAX = 60;

/** Data of the shown task. */
const looks = new Looks(USE_MS);
/** @type {Log | Terminal | null} */ let pane = null;
let file = '';
/** Files of the shown directory. `null`: they are being read. @type {any[] | null} */ let files = null;
let directory = '';
let usage = new Usage();
/** Key of the shown task. */
let shown = '';

/** Cancels the requests for the previous task. */
export function leave() {
  looks.end();
  pane?.stop();
  [pane, file, files, directory, usage, shown] = [null, '', null, '', new Usage(), ''];
}

/** Shows a file of a task, its output, or a terminal. @param {Task} task @param {string} name Empty: stdout and stderr. @param {URLSearchParams} query */
function open(task, name, query) {
  if (name === file && pane) {
    if (pane instanceof Log) pane.show(query);
    return;
  }
  pane?.stop();
  file = name;
  pane = name === TERMINAL ? new Terminal(task) : new Log(outputOf([task], name, false), query);
  pane.element.setAttribute('data-key', `pane/${task.key}/${name}`);
}

/** @param {Task} task */
const kill = (task) => confirm(`Kill ${nameInRole(task.name, task.role)}?`, h('p', {}, `Its framework${frameworks.has(task.framework) ? `, ${frameworks.get(task.framework)?.name},` : ''} may start another one.`), 'Kill',
  () => act(`console/kill?${new URLSearchParams({ framework: task.framework, task: task.id })}`), true);

/** Shows the states of a task, latest first. Equal health checks are omitted. @param {Task} task */
function timeline(task) {
  const steps = task.statuses;
  return h('ol.timeline', {}, steps.map((step, i) => {
    const next = steps[i + 1];
    const sick = step.state === 'TASK_RUNNING' && step.healthy === false;
    const well = step.healthy === true && steps[i - 1]?.healthy !== undefined && steps[i - 1]?.state === step.state;
    const word = sick ? 'unhealthy' : well ? 'healthy' : stateWord(step.state);
    const said = step.message || (stateLook(step.state) === 'good' ? '' : reasonWords(step.reason));
    return h('li', { class: sick ? 'bad' : stateLook(step.state) },
      h('b', {}, word), h('time', { title: exact(step.at) }, clock(step.at)),
      h('span.quiet', {}, next ? `for ${lasting(next.at - step.at)}` : ''), said ? h('p', {}, said) : null);
  }));
}

/** Shows used and requested resources. @param {string} name @param {number} used @param {number} of @param {number[]} course */
function gauge(name, used, of, course) {
  const part = of > 0 ? used / of : 0;
  const top = Math.max(of, ...course) || 1;
  const points = course.map((value, i) => `${((100 * i) / Math.max(1, course.length - 1)).toFixed(1)},${(24 - (24 * value) / top).toFixed(1)}`);
  const over = name === 'mem' && part > OVER;
  return h('div.gauge', {}, h('span', { class: over ? 'over' : '' }, `uses ${partOf(name, used, of)}`, over ? `, ${Math.round(part * 10) / 10} times its request` : ''),
    h('meter', { min: 0, max: 1, high: 0.9, optimum: 0.3, value: Math.min(1, part).toFixed(3), title: `${Math.round(100 * part)} % of its request` }),
    points.length > 2 ? h('svg:svg', { viewBox: '0 0 100 24', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, h('svg:polyline', { points: points.join(' ') })) : null);
}

/** @param {Task} task @param {import('./items.js').Item | undefined} item */
function details(task, item) {
  const use = usage.of(task);
  const last = use.at(-1);
  const cpus = use.flatMap(({ cpus }) => (cpus === null ? [] : [cpus]));
  const { cpus: wanted = 0, mem = 0, ...others } = task.resources;
  const command = item?.told.cmd ?? item?.told.command ?? item?.told.args?.join(' ');
  /** @type {[string, any][]} */
  const rows = [
    [item ? { service: 'Service', job: 'Job', cron: 'Scheduled job' }[item.kind] : 'Framework', item ? h('a', { href: itemPath(item) }, bdi(item.name)) : frameworkLink(task.framework)],
    ['Command', command ? h('code', {}, command) : null],
    ['Machine', machineLink(task.agent)],
    ['CPU', last && cpus.length ? gauge('cpus', cpus[cpus.length - 1], wanted, cpus) : amount('cpus', wanted)],
    ['Memory', last ? gauge('mem', last.mem, mem, use.map((one) => one.mem)) : amount('mem', mem)],
    ...Object.entries(others).filter(([, value]) => value > 0).map(([name, value]) => /** @type {[string, any]} */ ([name === 'gpus' ? 'GPUs' : name.charAt(0).toUpperCase() + name.slice(1), amount(name, value)])),
    ['Address', task.ports && agents.has(task.agent) ? addresses(task) : task.ports],
    ['Role', task.role === '*' ? null : task.role],
    ['User', task.user || frameworks.get(task.framework)?.user],
    ['Labels', task.labels],
    ['Run', task.run],
    ['Id', h('code.id', {}, bdi(task.id))],
  ];
  return h('dl', {}, rows.filter(([, value]) => value).map(([name, value]) => h('div', { 'data-key': name }, h('dt', {}, name), h('dd', {}, value))));
}

/** @param {any} entry */
const baseOf = (entry) => entry.path.split('/').at(-1);

/** Shows the files of a directory as tabs. @param {Task} task @param {boolean} terminal Whether a terminal can be opened. */
function tabs(task, terminal) {
  const here = path('task', task.framework, task.id);
  const link = (/** @type {string} */ name, /** @type {string} */ dir) => `${here}?${new URLSearchParams({ ...(name && { file: name }), ...(dir && { dir }) })}`;
  const below = directory ? `${directory}/` : '';
  const known = files ?? [];
  const found = known.filter(({ mode }) => mode.startsWith('-')).map((entry) => ({ name: `${below}${baseOf(entry)}`, size: entry.size }));
  if (!directory) for (const name of ['stderr', 'stdout']) if (!found.some((one) => one.name === name)) found.push({ name, size: undefined });
  const rank = (/** @type {string} */ name) => (name === 'stdout' ? 0 : name === 'stderr' ? 1 : 2);
  found.sort((a, b) => rank(a.name) - rank(b.name));
  const current = (/** @type {string} */ name) => (name === file ? 'page' : null);
  return h('nav.tabs', { 'aria-label': 'Files' },
    directory ? h('a', { 'data-key': '..', href: link(file, directory.split('/').slice(0, -1).join('/')) }, '‹ ', directory.split('/').slice(0, -1).at(-1) ?? 'sandbox') : null,
    directory ? null : h('a', { 'data-key': '/', 'aria-current': current(''), href: here }, 'Log'),
    found.slice(0, FILES_MAX).map(({ name, size }) => h('a', { 'data-key': name, 'aria-current': current(name), href: link(name, directory) }, bdi(name.slice(below.length)), size === undefined ? '' : h('small', {}, ` ${bytes(size)}`))),
    known.filter(({ mode }) => mode.startsWith('d')).slice(0, FILES_MAX).map((entry) => h('a', { 'data-key': `${below}${baseOf(entry)}/`, href: link(file === TERMINAL ? '' : file, `${below}${baseOf(entry)}`), title: 'Open this directory' }, bdi(baseOf(entry)), '/')),
    terminal ? h('a', { 'data-key': TERMINAL, 'aria-current': current(TERMINAL), href: `${here}?terminal` }, 'Terminal') : null);
}

/** @param {string[]} ids @param {() => void} redraw @param {URLSearchParams} query */
export function task([framework, id], redraw, query) {
  const { arrived } = requestTasks('framework', framework, id);
  const task = tasks.get(`${framework}/${id}`);
  if (!task && !arrived) return h('p.quiet', {}, 'Asking the master…');
  if (!task) {
    leave();
    return [heading(bdi(id)), h('p', {}, 'The master does not know this task. It keeps only the last ended tasks of each framework. '),
      h('a', { href: path('framework', framework) }, 'View its framework')];
  }
  const wanted = query.get('dir') ?? '';
  looks.begin(`${task.key} ${wanted}`, async () => {
    const now = tasks.get(task.key) ?? task;
    const browse = json(ofTask(now, 'files/browse', { path: `${sandbox(now)}${wanted && `/${wanted}`}` }));
    await Promise.allSettled([usage.measure([now]), browse.then((found) => (files = found), () => (files ??= []))]);
    redraw();
  }, () => {
    if (shown !== task.key) leave();
    [shown, files, directory] = [task.key, null, wanted];
  });
  const failed = hasFailed(task);
  const sits = isThere(task) && mayKill(framework, task.user, task.role);
  open(task, query.has('terminal') ? TERMINAL : query.get('file') ?? '', query);
  document.title = `${isolated(task.name)} ${isUnhealthy(task) ? 'unhealthy' : stateWord(task.state)}`;
  const others = siblings(task).filter((one) => one !== task);
  const said = why(task);
  const item = itemOf(task, redraw);
  const about = h('div.two', { 'data-key': 'about' }, h('section', {}, h('h2', {}, 'Details'), details(task, item)), h('section', {}, h('h2', {}, 'Events'), timeline(task)));
  const output = [tabs(task, (isThere(task) && mayEnter(framework, task.user, task.role)) || file === TERMINAL), pane?.element];
  const trouble = failed || isUnhealthy(task) || task.state === 'TASK_UNREACHABLE';
  return [
    h('p.path', {}, h('a', { href: path('work') }, 'Work'), ' / ', item ? h('a', { href: itemPath(item) }, bdi(item.name)) : frameworkLink(framework), ' /'),
    heading(bdi(task.name), pill(task), h('span.push'), sits ? h('button.ends', { onclick: () => kill(task) }, 'Kill…') : null),
    h('p', { class: trouble ? 'reason bad' : 'reason' }, said && (trouble || !isThere(task)) ? [bdi(said), h('span.quiet', {}, ' · ')] : '', h('span.quiet', {}, `${isUnhealthy(task) ? 'unhealthy' : stateWord(task.state)} `, isLive(task) ? 'for ' : '', age(task), ' on ', machineLink(task.agent))),
    output,
    about,
    others.length ? h('details', { 'data-key': 'others' }, h('summary', {}, `${count(others.length, 'other task')} of this name`),
      h('ul.waits', {}, others.slice(0, 50).map((one) => h('li', { 'data-key': one.id }, taskLink(one, one.id), h('span', {}, pill(one), ' ', when(one.since), hasFailed(one) ? ` ${why(one)}` : ''))))) : null,
  ];
}
