// @ts-check
/** @file Reads files of agents and of the master, and the last lines of tasks. */
import { json } from './api.js';
import { ofTask, sandbox } from './cluster.js';
import { isLive } from './states.js';
import { plain } from './words.js';

/** Returns the path of a file's page, such as `files/read`. @typedef {(page: string, query: Record<string, string | number>) => string} Place */

/** @param {Place} place @param {string} path @returns {Promise<number>} */
export const sizeOf = async (place, path) => (await json(place('files/read', { path, offset: -1 }))).offset;

/**
 * Reads part of a file. A character at the end that is incomplete is left to the next part.
 * @param {Place} place @param {string} path @param {number} from @param {number} to
 * @returns {Promise<{text: string, next: number}>}
 */
export async function readPart(place, path, from, to) {
  for (let length = to - from, tries = 0; ; length -= 1, tries += 1) {
    const { data } = await json(place('files/read', { path, offset: from, length }));
    if (!data.endsWith('\ufffd') || tries === 3 || length === 1) return { text: data, next: from + length };
  }
}

/** Time after which the last lines of a running task are read again. */
const ENDS_MS = 5000;
/** Number of characters at the end of a file that contain the last lines. */
const END_SIZE = 3000;
/** Last lines of each task. @type {Map<string, {at: number, text: string | null, problem?: string}>} */
const ends = new Map();

/** @param {import('./cluster.js').Task} task */
async function readEnd(task) {
  const place = (/** @type {string} */ page, /** @type {any} */ query) => ofTask(task, page, query);
  for (const name of ['stderr', 'stdout']) {
    const path = `${sandbox(task)}/${name}`;
    const size = await sizeOf(place, path);
    if (!size) continue;
    const { text } = await readPart(place, path, Math.max(0, size - END_SIZE), size);
    const lines = plain(text).trimEnd().split('\n').filter((line) => line.trim());
    if (lines.length) return once(lines).slice(-6).join('\n');
  }
  return '';
}

/**
 * Returns the last lines that a task has written to stderr, or else to stdout. `null`: they are being read.
 * @param {import('./cluster.js').Task} task @param {() => void} then Called when they have been read.
 */
export function lastLines(task, then) {
  const key = `${task.key}@${task.state}`;
  const known = ends.get(key);
  if (known && (!isLive(task) || Date.now() - known.at < ENDS_MS)) return known.text;
  const entry = { at: Date.now(), text: known?.text ?? null, problem: known?.problem };
  ends.set(key, entry);
  readEnd(task).then((text) => ((entry.problem = undefined), text), (error) => ((entry.problem = error.message), entry.text ?? '')).then((text) => {
    const news = text !== entry.text;
    entry.text = text;
    if (news) then();
  });
  return entry.text;
}

/** Returns why the last lines of a task could not be read. @param {import('./cluster.js').Task} task */
export const whyUnread = (task) => ends.get(`${task.key}@${task.state}`)?.problem;

/** Replaces repeated lines by one with their number. @param {string[]} lines */
function once(lines) {
  /** @type {{line: string, times: number}[]} */
  const runs = [];
  for (const line of lines) {
    const last = runs.at(-1);
    if (last?.line === line) last.times += 1;
    else runs.push({ line, times: 1 });
  }
  return runs.map(({ line, times }) => (times > 1 ? `${line}  (${times} times)` : line));
}
