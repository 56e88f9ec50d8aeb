// @ts-check
/** @file Posts, steps and timers that have failed or are late, with buttons that retry or drop them. */
import { confirm, entityLink, h, quiet, table } from './elements.js';
import { duration } from './format.js';
import { follow, read, send } from './server.js';

/**
 * @typedef {{id: string, kind: string, key: string, what: string, name: string, from: string | null,
 *   age_ms: number | null, attempts: number, error: string | null, can_retry: boolean}} Row
 */

const PAUSE_MS = 2000;

/** @param {Row} row @param {() => void} done */
function buttons({ id, kind, key, what, name, can_retry }, done) {
  const button = (/** @type {string} */ verb, /** @type {string} */ effect) => h('button', {
    'data-row': JSON.stringify([kind, key, id, what]),
    onclick: () => confirm(`${verb} the ${what} ${name} of ${kind}/${key}?`, h('p', {}, effect), verb,
      () => send(`store/${verb.toLowerCase()}`, { kind, key, id }, 'POST').then(done)),
  }, `${verb}…`);
  const dropped = what === 'start' ? 'The row returns if the entity fails to start again.' : 'It is deleted for good, and the method that waits for its result, if any, is never called.';
  return [can_retry && button('Retry', 'It runs again within seconds.'), button('Drop', dropped)];
}

/**
 * Keeps the list of waiting work in an element up to date.
 * @param {Element} element @param {import('./server.js').Visit} visit
 * @param {{kind: string, key: string}} [entity] The only entity whose work is listed.
 */
export function followWaiting(element, { program, signal }, entity) {
  /** @type {() => void} */
  const update = follow(element, signal, PAUSE_MS, async () => {
    /** @type {{rows: Row[], has_more: boolean}} */
    const { rows, has_more } = await read('store/waiting', entity);
    if (!rows.length) return quiet('No work has failed, or has waited for more than ten seconds.');
    const cells = (/** @type {Row} */ row) => [
      entityLink(row.kind, row.key), `${row.what} ${row.name}`, row.from && h('bdi', {}, row.from),
      row.age_ms === null ? 'unknown' : duration(row.age_ms), row.attempts,
      row.error === null ? 'it is late' : h('bdi.error', {}, row.error), program().may_change && buttons(row, () => update()),
    ];
    return [
      table(['Entity', 'Work', 'From', '#Age', '#Attempts', 'Reason', ''], rows.map(cells)),
      has_more && quiet(`Only ${rows.length} rows are shown. The view of an entity has its own.`),
      rows.some(({ what }) => what === 'post') && quiet('Later posts of the same sender wait behind each post.'),
    ];
  });
}

/** @param {import('./server.js').Visit} visit */
export function waiting(visit) {
  const list = h('div');
  followWaiting(list, visit);
  return list;
}
