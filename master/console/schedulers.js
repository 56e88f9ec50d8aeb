// @ts-check
/** @file Services, jobs and scheduled jobs as tepui's own schedulers tell them, and the commands for them. */
import { act, json } from './api.js';
import { facts, frameworks, isPartial, nameInRole, tally } from './cluster.js';
import { attempt, confirm, h } from './dom.js';
import { refreshReasons, requestsOf } from './explain.js';
import { describeCron, describeJob, describeService, itemKey, keyOfTask, lastRun, roleAndUser } from './items.js';
import { KIND_OF, NOTE, problemKey } from './problems.js';
import { mayChange, mayOperate } from './rights.js';
import { count, groupBy, periodWords, soon } from './words.js';

/** @typedef {import('./cluster.js').Framework} Framework */
/** @typedef {import('./cluster.js').Task} Task */
/** @typedef {import('./items.js').Item} Item */
/** @typedef {import('./items.js').Kind} Kind */

/** Time after which the answer of a scheduler is requested again. Slow answers are requested less often. */
const FRESH_MS = 3000;
/** Maximum number of jobs whose details are requested for one answer. */
const DETAILS_MAX = 20;

/** @param {string} framework @param {string} page */
const at = (framework, page) => `schedulers/${encodeURIComponent(framework)}/${page}`;
/** @param {Item} item @param {string} [more] */
export const appPage = (item, more = '') => at(item.framework, `v2/apps/${item.id.split('/').filter(Boolean).map(encodeURIComponent).join('/')}${more}`);

/** How the items of each kind are requested and described. */
const KINDS = {
  service: { page: 'v2/apps?embed=apps.status&embed=apps.serving', list: (/** @type {any} */ answer) => answer.apps, id: (/** @type {any} */ app) => app.id, name: (/** @type {any} */ app) => app.id.slice(1), describe: describeService },
  job: { page: 'jobs', list: (/** @type {any} */ answer) => answer.jobs, id: (/** @type {any} */ job) => String(job.id), name: (/** @type {any} */ job) => job.name || `job ${job.id}`, describe: describeJob },
  cron: { page: 'v1/scheduler/jobs', list: (/** @type {any} */ answer) => answer, id: (/** @type {any} */ job) => job.name, name: (/** @type {any} */ job) => job.name, describe: describeCron },
};

/** @typedef {{at: number, took: number, waiting: boolean, told: any[] | null, text: string, problem?: string, details: Map<string, any>}} Answer `text`: the answer as JSON, to find out whether it has changed. */
/** Last answer of each scheduler, by framework. @type {Map<string, Answer>} */
const answers = new Map();

/**
 * Adds the reasons why jobs wait or have failed, which the list of jobs does not contain. Those of ended jobs are requested once.
 * @param {Framework} framework @param {Answer} answer @param {any[]} jobs
 */
async function explain(framework, answer, jobs) {
  const asked = jobs.filter((job) => (job.open ? job.state === 'QUEUED' : job.failed && answer.details.get(String(job.id))?.open !== 0)).slice(0, DETAILS_MAX);
  // An array waits for the same reason as its last run, and is killed or cancelled as a whole.
  await Promise.all(asked.map(async (job) => {
    const found = await json(at(framework.id, `job/${lastRun(job)}`)).catch(() => null);
    if (found) answer.details.set(String(job.id), found.job);
  }));
  return jobs.map((job) => {
    const detail = answer.details.get(String(job.id));
    if (!detail || Boolean(detail.open) !== Boolean(job.open)) return job;
    return job.array ? { ...job, reason: job.open && job.state !== 'QUEUED' ? null : detail.reason, lastLine: job.open ? undefined : detail.lastLine, outcome: detail.outcome } : { ...job, ...detail };
  });
}

/** Requests the items of a scheduler if they are unknown or old. @param {Framework} framework @param {() => void} redraw */
function refresh(framework, redraw) {
  /** @type {Answer} */
  const answer = answers.get(framework.id) ?? { at: 0, took: 0, waiting: false, told: null, text: '', details: new Map() };
  answers.set(framework.id, answer);
  if (answer.waiting || Date.now() - answer.at < Math.max(FRESH_MS, 20 * answer.took)) return answer;
  const kind = KINDS[KIND_OF[framework.apiId]];
  const begun = Date.now();
  answer.waiting = true;
  json(at(framework.id, kind.page)).then(async (said) => {
    const told = kind.list(said);
    answer.told = kind === KINDS.job ? await explain(framework, answer, told) : told;
    delete answer.problem;
  }).catch((error) => (answer.problem = error.message)).finally(() => {
    const text = JSON.stringify([answer.told, answer.problem]);
    const news = text !== answer.text;
    Object.assign(answer, { at: Date.now(), took: Date.now() - begun, waiting: false, text });
    lately = null;
    if (news) redraw();
    else setTimeout(redraw, FRESH_MS); // to ask again
  });
  return answer;
}

/** Requests an answer again soon, because a command has changed something. @param {string} framework @param {() => void} redraw */
export function outdate(framework, redraw) {
  Object.assign(answers.get(framework) ?? {}, { at: 0, took: 0 });
  redraw();
}

/** @type {{of: unknown, at: number, all: ReturnType<typeof judged>} | null} */
let lately = null;

/**
 * Returns the items of all schedulers with their state. `loose` has the tasks of a scheduler that belong to no item, `silent` the schedulers that do
 * not answer, with the error. `complete` is false until all have answered once.
 * @param {() => void} redraw
 */
export function allItems(redraw) {
  for (const framework of frameworks.values()) if (framework.connected && KIND_OF[framework.apiId]) refresh(framework, redraw);
  refreshReasons(redraw);
  const of = tally();
  if (lately?.of !== of || Date.now() - lately.at > 500) lately = { of, at: Date.now(), all: judged() };
  return lately.all;
}

function judged() {
  /** @type {Item[]} */
  const items = [];
  /** @type {Map<string, Task[]>} */
  const loose = new Map();
  const silent = new Map();
  let complete = true;
  const apiIds = [...frameworks.values()].filter((one) => !one.ended).map(({ apiId }) => apiId);
  const now = Date.now();
  const problems = new Map(facts?.problems?.map((one) => [one.key, one]));
  for (const framework of frameworks.values()) {
    const kind = KIND_OF[framework.apiId];
    if (!kind || framework.ended) continue;
    const answer = answers.get(framework.id);
    if (framework.connected && answer?.problem !== undefined) silent.set(framework.id, answer.problem);
    if (framework.connected && !answer?.at) complete = false;
    if (!answer?.told) continue;
    const { id, name, describe } = KINDS[kind];
    const alone = apiIds.filter((apiId) => apiId === framework.apiId).length === 1;
    const waits = new Map(requestsOf(framework.id).map(({ id, why }) => [id, why]));
    const tasks = groupBy(tally().byFramework.get(framework.id)?.tasks ?? [], (task) => keyOfTask(kind, task));
    for (const told of answer.told) {
      const mine = tasks.get(itemKey(id(told))) ?? [];
      tasks.delete(itemKey(id(told)));
      const item = { kind, id: id(told), name: name(told), framework: framework.id, ...roleAndUser(kind, told, mine, framework.roles), alone, told, tasks: mine };
      const problem = problems.get(problemKey(item));
      const standing = describe(told, mine, { now, wait: waits.get(item.id) ?? '', problem, partial: isPartial(framework.id) });
      items.push({ ...item, standing: { ...standing, group: problem?.group === NOTE ? undefined : problem?.group } });
    }
    // The scheduler lists only the latest jobs. Tasks of removed services and scheduled jobs do not matter any more.
    loose.set(framework.id, kind === 'job' ? [...tasks.values()].flat() : []);
  }
  return { items, loose, silent, complete };
}

/** Returns the item of a task, if its scheduler has one. @param {Task} task @param {() => void} redraw */
export const itemOf = (task, redraw) => {
  const kind = KIND_OF[frameworks.get(task.framework)?.apiId ?? ''];
  return kind && allItems(redraw).items.find((item) => item.framework === task.framework && itemKey(item.id) === keyOfTask(kind, task));
};

/** Maximum number of versions of a service that are compared. */
export const VERSIONS = 12;
/** Latest versions of services, by id and version. `null`: they are being read. @type {Map<string, any[] | null>} */
const definitions = new Map();

/** Returns the latest versions of a service, the newest first. @param {Item} item @param {() => void} redraw */
export function versionsOf(item, redraw) {
  const key = `${item.framework} ${item.id} ${item.told.version}`;
  if (!definitions.has(key)) {
    definitions.set(key, null);
    const read = json(appPage(item, '/versions')).then(({ versions }) => Promise.all(versions.slice(0, VERSIONS).map((/** @type {string} */ one) => json(appPage(item, `/versions/${encodeURIComponent(one)}`)))));
    read.then((all) => definitions.set(key, all), () => definitions.set(key, [])).finally(redraw);
  }
  return definitions.get(key) ?? null;
}

/** Returns the schedule of a job as text. Crontabs are returned unchanged. @param {any} told */
export function schedule({ schedule: text, parents = [], disabled }) {
  if (!text) return `after ${parents.join(', ')}`;
  const [, next, period] = /^R\d*\/(.*)\/(P.*)$/.exec(text) ?? [];
  return period ? `every ${periodWords(period).replace(/^1 day$/, 'day')}${disabled ? '' : `, next at ${soon(Date.parse(next))}`}` : text;
}

/** Commands for an item: the label, what it does, and whether it ends something. @typedef {[string, () => void, boolean?]} Action */

/** Hides a problem from all consoles, or shows it again. @param {string} alert Its key. @param {string} name @param {string} minutes 0: shows it again. Empty: until it succeeds. */
export const muteAlert = (alert, name, minutes) => act(`console/mute?${new URLSearchParams({ alert, name, ...(minutes && { minutes }) })}`);

/** Returns whether the user may change an item. @param {Item} item */
export const mayChangeItem = ({ framework, user, role }) => Boolean(frameworks.get(framework)?.connected) && mayChange(framework, user, role);

/** Returns what the user may do with an item. @param {Item} item @param {() => void} redraw @returns {Action[]} */
export function actionsOf(item, redraw) {
  if (!mayChangeItem(item)) return [];
  const { kind, id, name, told, framework, tasks } = item;
  const after = () => outdate(framework, redraw);
  const title = nameInRole(kind === 'job' ? `job ${id}` : name, item.role);
  if (kind === 'job') {
    return told.open ? [['Kill…', () => confirm(`Kill ${title}?`, h('pre.command', {}, told.cmd), 'Kill', () => act(at(framework, `job/${id}`), 'DELETE').then(after), true), true]] : [];
  }
  if (kind === 'cron') {
    const run = () => confirm(`Run ${title} now?`, h('pre.command', {}, told.command), 'Run', () => act(at(framework, `v1/scheduler/job/${encodeURIComponent(name)}`), 'PUT').then(after));
    const kill = () => confirm(`Kill the current runs of ${title}?`, h('p', {}, 'Its schedule continues.'), 'Kill', () => act(at(framework, `v1/scheduler/task/kill/${encodeURIComponent(name)}`), 'DELETE').then(after), true);
    const [word, page] = told.disabled ? ['Resume schedule', 'enable'] : ['Pause schedule', 'disable'];
    const pause = () => attempt(word, act(at(framework, `v1/scheduler/job/${page}/${encodeURIComponent(name)}`), 'PUT').then(after));
    /** @type {Action[]} */
    const all = [['Run now…', run]];
    if (item.standing.word !== 'completed') all.push([word, pause]);
    if (item.standing.group && mayOperate()) all.push(['Mute until it succeeds', () => attempt('Mute', muteAlert(problemKey(item), name, '').then(after))]);
    if (item.standing.word === 'running') all.push(['Kill…', kill, true]);
    return all;
  }
  const put = (/** @type {object} */ change, /** @type {boolean} */ force) => act(appPage(item, `?force=${force}`), 'PUT', change).then(after);
  const scale = (/** @type {string} */ word, /** @type {number} */ to) => () => confirm(`${word} ${title}`, h('label', {}, 'Instances ', h('input', { name: 'instances', type: 'number', min: 0, max: 100000, value: to, required: true })), word,
    (form, force) => put({ instances: Number(form.get('instances')) }, force));
  if (!told.instances) return [['Start…', scale('Start', 1)], ['Roll back…', () => rollBack(item, put)]];
  /** @type {Action[]} */
  const all = [
    ['Scale…', scale('Scale', told.instances)],
    ['Restart…', () => confirm(`Restart ${title}?`, h('p', {}, `Its ${count(told.instances, 'instance')} ${told.instances === 1 ? 'is' : 'are'} replaced according to its upgrade strategy.`), 'Restart',
      (_, force) => act(appPage(item, `/restart?force=${force}`)).then(after))],
    ['Roll back…', () => rollBack(item, put)],
    ['Stop…', () => confirm(`Stop ${title}?`, h('p', {}, `Its ${count(tasks.filter((task) => task.state === 'TASK_RUNNING').length, 'running instance')} will end. Its definition is kept, so that it can be started again.`), 'Stop',
      (_, force) => put({ instances: 0 }, force), true), true],
  ];
  const [deployment] = told.deployments;
  if (deployment && item.standing.group) {
    all.unshift(['Undo deployment…', () => confirm(`Undo the deployment of ${title}?`, h('p', {}, 'The definition from before the deployment is restored.'), 'Undo', () => act(at(framework, `v2/deployments/${deployment.id}`), 'DELETE').then(after), true)]);
  }
  return all;
}

/** Asks for an earlier version, and restores it. @param {Item} item @param {(change: object, force: boolean) => Promise<unknown>} put @param {string} [version] */
async function rollBack(item, put, version) {
  const { versions } = await json(appPage(item, '/versions'));
  const before = versions.filter((/** @type {string} */ one) => one !== item.told.version);
  const title = `Roll back ${nameInRole(item.name, item.role)}`;
  if (!before.length) return confirm(title, h('p', {}, 'There is no earlier version.'), '', async () => {});
  confirm(title, h('label', {}, 'To the version of ', h('select', { name: 'version' }, before.map((/** @type {string} */ one) => h('option', { value: one, selected: one === version }, new Date(one).toLocaleString())))), 'Roll back',
    (form, force) => put({ version: String(form.get('version')) }, force));
}

/** Restores a version of a service. @param {Item} item @param {string} version @param {() => void} redraw */
export const restore = (item, version, redraw) => rollBack(item, (change, force) => act(appPage(item, `?force=${force}`), 'PUT', change).then(() => outdate(item.framework, redraw)), version);
