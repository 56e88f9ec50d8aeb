// @ts-check
/** @file Why tasks wait for resources, as the master explains it. */
import { json } from './api.js';
import { facts } from './cluster.js';
import { bdi, h } from './dom.js';
import { inOwnTerms } from './words.js';

/**
 * @typedef {{framework_id: string, name: string, state: string, summary: string, introduction: string, agents_with_room: number,
 *   reasons: {agents: number, text: string}[], remedies: {text: string}[]}} Explanation
 * @typedef {{id: string, name: string, why: string}} Wait `name`: of the request, such as `job 42`. `id`: the rest of it, `42`.
 */

/** Time after which the master is asked again. Slow answers are requested less often. */
const EXPLAINED_MS = 5000;
/** The last answer of the master, by framework and name of the request. */
const explained = { at: 0, took: 0, asking: false, all: /** @type {Map<string, Explanation>} */ (new Map()) };

/** Asks the master why tasks wait, if any do and the last answer is old. @param {() => void} redraw */
export function refreshReasons(redraw) {
  const waits = facts?.waiting.some(({ requests = [] }) => requests.length);
  if (!waits || explained.asking || Date.now() - explained.at < Math.max(EXPLAINED_MS, 20 * explained.took)) return;
  const begun = Date.now();
  explained.asking = true;
  json('explain').then(({ explanations }) => {
    explained.all = new Map(explanations.map((/** @type {Explanation} */ one) => [`${one.framework_id} ${one.name}`, one]));
  }).catch(() => {}).finally(() => {
    Object.assign(explained, { at: Date.now(), took: Date.now() - begun, asking: false });
    redraw();
  });
}

/** Returns what a framework has requested and did not get yet, with the reasons. @param {string} framework @returns {Wait[]} */
export function requestsOf(framework) {
  const requests = facts?.waiting.find(({ framework_id }) => framework_id === framework)?.requests ?? [];
  return requests.map(({ name, waits_for }) => {
    const known = explained.all.get(`${framework} ${name}`);
    const why = waits_for ? `waits for ${waits_for}` : inOwnTerms(known?.summary ?? '') || 'waits for offers';
    return { id: name.slice(name.indexOf(' ') + 1), name, why };
  });
}

/** Shows which machines a request cannot use, and what would help. @param {string} framework @param {string} name */
export function reasonsOf(framework, name) {
  const known = explained.all.get(`${framework} ${name}`);
  if (!known || !facts?.waiting.some(({ framework_id, requests = [] }) => framework_id === framework && requests.some((one) => one.name === name))) return null;
  const { state, introduction, reasons, remedies } = known;
  return h('section.reasons', { 'data-key': `reasons/${name}` },
    h('h2', {}, 'Why it waits'), h('p', {}, bdi(inOwnTerms(`${state} ${introduction}`))),
    h('table', {}, h('tbody', {}, reasons.map(({ agents, text }) => h('tr', { 'data-key': text }, h('td.number', {}, agents || ''), h('td', {}, bdi(inOwnTerms(text))))))),
    remedies.length ? [h('h3', {}, 'What would help'), h('ul', {}, remedies.map(({ text }) => h('li', { 'data-key': text }, bdi(inOwnTerms(text)))))] : null);
}
