// @ts-check
/** @file States of tasks: how they are named and colored, and which ones are problems. Pure. */

/** @typedef {import('./cluster.js').Task} Task */

/**
 * The name of each state, and its color: `good`, `busy`, `bad`, `warn` or `done`.
 * @type {Record<string, [string, string]>}
 */
const STATES = {
  TASK_STAGING: ['staging', 'busy'],
  TASK_STARTING: ['starting', 'busy'],
  TASK_RUNNING: ['running', 'good'],
  TASK_KILLING: ['stopping', 'busy'],
  TASK_FINISHED: ['succeeded', 'done'],
  TASK_KILLED: ['killed', 'done'],
  TASK_FAILED: ['failed', 'bad'],
  TASK_ERROR: ['rejected', 'bad'],
  TASK_LOST: ['lost', 'bad'],
  TASK_DROPPED: ['not started', 'bad'],
  TASK_GONE: ['lost', 'bad'],
  TASK_GONE_BY_OPERATOR: ['lost', 'bad'],
  TASK_UNREACHABLE: ['unreachable', 'warn'],
  TASK_UNKNOWN: ['unknown', 'warn'],
};

/** @param {string} state */
export const stateWord = (state) => STATES[state]?.[0] ?? state.replace(/^TASK_/, '').toLowerCase().replaceAll('_', ' ');
/** @param {string} state */
export const stateLook = (state) => STATES[state]?.[1] ?? 'warn';

const LIVE = new Set(['TASK_STAGING', 'TASK_STARTING', 'TASK_RUNNING', 'TASK_KILLING', 'TASK_UNREACHABLE', 'TASK_UNKNOWN']);

/** @param {{state: string}} task */
export const isLive = (task) => LIVE.has(task.state);
/** Returns whether a task uses resources of a machine. @param {{state: string}} task */
export const isThere = (task) => LIVE.has(task.state) && task.state !== 'TASK_UNREACHABLE';
/** @param {{state: string}} task */
export const hasFailed = (task) => STATES[task.state]?.[1] === 'bad';
/** @param {{state: string, healthy?: boolean}} task */
export const isUnhealthy = (task) => task.state === 'TASK_RUNNING' && task.healthy === false;

/** Returns whether the command of a task has failed by itself, so that only its output has the cause. @param {Task} task */
export const hasExited = ({ state, statuses }) => state === 'TASK_FAILED' && [undefined, 'REASON_COMMAND_EXECUTOR_FAILED'].includes(statuses.at(-1)?.reason);

/** Returns a reason code as a sentence, for statuses without a message. @param {string | undefined} reason */
export function reasonWords(reason) {
  if (!reason) return '';
  const words = reason.replace(/^REASON_/, '').toLowerCase().replaceAll('_', ' ').replaceAll('slave', 'agent');
  return words.charAt(0).toUpperCase() + words.slice(1);
}

/** Returns the reason for the state of a task: its last message, or else the reason code as text. @param {Task} task */
export function why(task) {
  const last = task.statuses.findLast((status) => status.state === task.state) ?? task.statuses.at(-1);
  return last?.message || reasonWords(last?.reason);
}
