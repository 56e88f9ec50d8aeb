// @ts-check
/** @file Services, jobs and scheduled jobs: the words and colors for what their schedulers report. Pure. */
import { hasExited, hasFailed, isLive, isThere, isUnhealthy, why } from './states.js';
import { capital, lasting, withoutCommand } from './words.js';

/** @typedef {import('./cluster.js').Task} Task */
/** @typedef {'service' | 'job' | 'cron'} Kind */
/**
 * @typedef {{kind: Kind, id: string, name: string, framework: string, role: string, user: string, alone: boolean, told: any, tasks: Task[], standing: Standing}} Item
 *   `user`: the user of the operating system that it runs as. Empty: that of its scheduler.
 *   `alone`: there is one scheduler of this kind, so the id is unique. `told`: its definition and state, as the scheduler answers.
 */
/**
 * @typedef {{word: string, look: 'good' | 'busy' | 'warn' | 'bad' | 'done', group?: string, why: string, cause?: string, at: number,
 *   ready?: number, wanted?: number, task?: Task, past?: string}} Standing
 *   `group`: that of its problem, as the master reports it. `cause`: what equal failures have in common. `at`: since when, 0 if unknown.
 *   `task`: the one whose output explains it. `past`: an earlier problem from which it has recovered.
 * @typedef {{state: string, ready: number, wanted: number, since_ms: number, waits: {code: string, text: string}[], failure: {text: string, at_ms: number} | null}} WorkStatus
 * @typedef {{now: number, wait: string, problem?: import('./problems.js').Reported, partial?: boolean}} Context
 *   `wait`: why the master has no room for its tasks, empty if it has requested none. `partial`: only some tasks of the scheduler are known.
 */

const HOUR_MS = 3_600_000;
/** Time for which a failure is shown as the reason for missing instances. */
const RECENT_MS = 60_000;

/** Task ids of each kind of item: `shop_web.3` for `/shop/web`, `job-7-0-1` for job 7, `ct:TIME:0:backup:` for `backup`. */
const TASK_IDS = { service: /^(.*)\.\d+$/, job: /^job-(\d+)-/, cron: /^ct:[^:]*:[^:]*:([^:]*):/ };

/** Returns the item that a task belongs to, as `itemKey` writes it. @param {Kind} kind @param {Task} task */
export const keyOfTask = (kind, task) => TASK_IDS[kind].exec(task.id)?.[1] ?? '';

/** Returns the id of an item as in the ids of its tasks. @param {string} id */
export const itemKey = (id) => id.split('/').filter(Boolean).join('_');

/**
 * Returns the role of an item and the user that it runs as. The `user` of a job is only its submitter. Queues of earlier versions report
 * neither, so the tasks of the job are used.
 * @param {Kind} kind @param {any} told @param {Task[]} tasks @param {string[]} roles Those of its scheduler.
 */
export function roleAndUser(kind, told, tasks, roles) {
  const task = kind === 'job' ? tasks[0] : undefined;
  return { role: told.role || task?.role || roles[0] || '*', user: (kind === 'service' ? told.user : told.runAsUser) || task?.user || '' };
}

/** @param {Task[]} some @param {number} now */
const failuresOf = (some, now) => some.filter((task) => hasFailed(task) && now - task.since < HOUR_MS).sort((a, b) => b.since - a.since);

/** @param {any} time */
const parsed = (time) => Date.parse(time) || 0;

/** @param {string[]} reasons */
const sentence = (reasons) => capital(reasons.filter(Boolean).join('; '));

/** Colors of the states of services. @type {Record<string, Standing['look']>} */
const LOOKS = { running: 'good', deploying: 'busy', suspended: 'done', complete: 'done', failing: 'bad', down: 'bad' };

/** Describes a service by the status that its scheduler reports. @param {any} app @param {Task[]} tasks @param {Context} context @returns {Standing} */
export function describeService(app, tasks, { now, wait, problem }) {
  /** Schedulers of earlier versions report none. @type {WorkStatus} */
  const { state, ready, wanted, since_ms, waits, failure } = app.status ?? { state: 'unchecked', ready: app.tasksRunning, wanted: app.instances, since_ms: 0, waits: [], failure: null };
  const isCause = failure && problem && (now - failure.at_ms < RECENT_MS || waits.some(({ code }) => code === 'retry'));
  const reasons = waits.filter(({ code }) => code !== 'retry').map(({ code, text }) => (code === 'resources' && wait) || text);
  const why = sentence([isCause ? failure.text : '', ...reasons]);
  const failed = failuresOf(tasks, now);
  const past = failed.length && state === 'running' ? `failed ${failed.length > 1 ? `${failed.length} times` : 'once'} in the last hour` : undefined;
  // The output of a lost instance does not explain why its machine is lost.
  const task = tasks.find(isUnhealthy) ?? failed[0] ?? (waits.some(({ code }) => code === 'unreachable') ? undefined : tasks.find(isLive));
  return { word: state, look: LOOKS[state] ?? 'warn', why, cause: why, at: since_ms, ready, wanted, past, task: problem && task };
}

/** Returns the parts of an array, such as `1-7:2` or `1,3,5-9%2`, as first index, distance and number of indices. @param {string} array */
const partsOf = (array) => array.split('%')[0].split(',').map((part) => {
  const [, first = '1', last = first, step = '1'] = /^\s*(\d+)(?:-(\d+)(?::(\d+))?)?\s*$/.exec(part) ?? [];
  return [Number(first), Number(step), Math.floor((Number(last) - Number(first)) / Number(step)) + 1];
});

/** Returns the number of runs of an array. @param {string | null | undefined} array */
export const runsOf = (array) => (array ? partsOf(array).reduce((sum, [, , runs]) => sum + runs, 0) : 1);

/** Returns the id of the last run of a job: `7_5` for the array `1-6:2` of job 7. @param {{id: string | number, array?: string | null}} job */
export function lastRun({ id, array }) {
  const [first, step, runs] = array ? partsOf(array).at(-1) ?? [] : [];
  return first === undefined ? String(id) : `${id}_${first + step * (runs - 1)}`;
}

/** How a job can end other than with success. @type {Record<string, [string, Standing['look']]>} */
const ENDS = { failed: ['failed', 'bad'], timed_out: ['timed out', 'bad'], lost: ['lost', 'bad'], skipped: ['cancelled', 'warn'], killed: ['killed', 'done'] };

/** Describes a job of the queue. @param {any} job @param {Task[]} tasks @param {Context} context @returns {Standing} */
export function describeJob(job, tasks, { wait, partial }) {
  const all = runsOf(job.array);
  const running = tasks.filter(isThere);
  const [failed] = tasks.filter(hasFailed).sort((a, b) => b.since - a.since);
  const at = parsed(job.finished) || failed?.since || Math.max(0, ...tasks.map((task) => task.since)) || parsed(job.scheduled);
  const reason = job.lastLine || job.reason || (failed && !job.open ? why(failed) : '');
  if (job.open) {
    const waits = sentence([wait || reason]);
    const progress = all > 1 ? `${all - job.open} of ${all} runs have ended${job.failed ? `, ${job.failed} failed` : ''}` : '';
    if (!running.length && !(partial && job.state !== 'QUEUED')) return { word: 'waiting', look: 'busy', why: waits || progress, at: parsed(job.scheduled) };
    return { word: 'running', look: job.failed ? 'warn' : 'good', why: [progress, all > 1 ? waits : ''].filter(Boolean).join('. '), at: running.length ? Math.min(...running.map((task) => task.since)) : 0, task: running[0] };
  }
  if (!job.failed) return { word: 'succeeded', look: 'done', why: '', at, task: tasks[0] };
  const cause = job.lastLine || (failed && hasExited(failed) ? '' : reason); // an exit code is no cause
  const whole = job.outcome === 'killed' || job.outcome === 'skipped';
  if (all > 1 && (failed || !whole)) return { word: 'failed', look: 'bad', why: `${job.failed} of ${all} runs failed${reason ? `. The last reason: ${reason}` : ''}`, cause, at, task: failed };
  const [word, look] = ENDS[job.outcome] ?? (job.state === 'KILLED' && !failed ? ['ended', 'done'] : ENDS.failed);
  return { word, look, why: sentence([reason]), cause, at, task: failed ?? tasks[0] };
}

/** Returns the look of a state as a label: past failures differ from what is broken now. @param {Standing} standing */
export const pillLook = ({ look, wanted }) => (look === 'bad' && wanted === undefined ? 'failed' : look);

/** Time around a change in which failures are compared. */
const CHANGE_MS = 600_000;

/** Returns whether failures began with a change: the first within ten minutes after it, and none in the ten minutes before. @param {number[]} failures @param {number} change */
export const beganWith = (failures, change) => failures.some((at) => at >= change && at - change < CHANGE_MS) && !failures.some((at) => at < change && change - at < CHANGE_MS);

/** Describes a scheduled job. @param {any} job @param {Task[]} tasks @param {Context} context @returns {Standing} */
export function describeCron(job, tasks, { now, wait, problem }) {
  const running = tasks.filter(isThere);
  const [failed] = tasks.filter(hasFailed).sort((a, b) => b.since - a.since);
  const [error, success] = [parsed(job.lastError), parsed(job.lastSuccess)];
  if (problem) return { word: 'failing', look: 'bad', at: problem.since_ms, task: failed, why: capital(withoutCommand(problem.text).replace(/^.*? has failed: /, '')), cause: problem.text };
  const past = error && now - error < HOUR_MS && success > error ? `failed, and succeeded ${lasting(success - error)} later` : undefined;
  if (running.length) return { word: 'running', look: 'good', why: '', at: running[0].since, task: running[0], past };
  if (wait) return { word: 'waiting', look: 'busy', why: sentence([wait]), at: 0, past };
  if (job.disabled) return { word: /^R0\//.test(job.schedule ?? '') ? 'completed' : 'paused', look: 'done', why: '', at: 0 };
  return { word: success ? 'succeeded' : 'scheduled', look: 'done', why: '', at: success, past };
}
