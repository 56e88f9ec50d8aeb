// @ts-check
/** @file The page with the history of the cluster, by day. */
import { facts } from './cluster.js';
import { h, heading } from './dom.js';
import { allChanges, authorOf, changeLine, objectOf } from './history.js';
import { say } from './links.js';
import { count, dayOf, groupBy } from './words.js';

/** Maximum number of changes that are listed. */
const LISTED = 300;
/** Name of the entry in the browser's storage for the time of the last visit. */
const VISITED = 'tepui.changes';

/** Time of the visit before this one. `null`: the page is not shown. @type {number | null} */
let visited = null;

/** The next visit begins. */
export function leave() {
  visited = null;
}

/** @param {string[]} _ @param {() => void} redraw @param {URLSearchParams} query */
export function changes(_, redraw, query) {
  if (visited === null) {
    visited = Number(localStorage.getItem(VISITED)) || 0;
    localStorage.setItem(VISITED, String(Date.now()));
  }
  const before = visited;
  const text = query.get('text') ?? '';
  const since = Date.parse(query.get('since') ?? '') || 0;
  const sought = text.toLowerCase();
  const all = allChanges(redraw).filter(({ entry }) => entry.at_ms >= since && (!sought || `${objectOf(entry)} ${entry.on} ${authorOf(entry)} ${entry.role ?? ''}`.toLowerCase().includes(sought))).toReversed();
  const shown = all.slice(0, LISTED);
  const fresh = shown.filter(({ entry }) => entry.at_ms > before).length;
  // The line is between new and known changes.
  const seen = before && fresh && fresh < shown.length ? shown[fresh].number : null;
  const set = (/** @type {Record<string, string>} */ change) => {
    say(change);
    redraw();
  };
  return [
    heading('Changes'),
    h('div.tools', {}, h('input', { type: 'search', placeholder: 'Filter by name, user or role', 'aria-label': 'Filter by name, user or role', value: text, oninput: (/** @type {any} */ event) => set({ text: event.target.value }) }),
      since ? h('button', { onclick: () => set({ since: '' }) }, `Since ${dayOf(since)} ✕`) : null),
    [...groupBy(shown, ({ entry }) => dayOf(entry.at_ms))].map(([day, some]) => h('section', { 'data-key': day }, h('h2', {}, day),
      h('ul.changes', {}, some.map((change) => [change.number === seen ? h('li.seen', { 'data-key': 'seen' }, 'Since your last visit ↑') : null, changeLine(change)])))),
    all.length > LISTED ? h('p.quiet', {}, `and ${count(all.length - LISTED, 'earlier change')}: `, h('code', {}, 'tepui changes -n 2000')) : null,
    all.length ? null : h('p.quiet', {}, text || since ? 'No matches' : facts?.last_change === undefined ? 'This master keeps no history.' : 'Nothing has been changed yet.'),
  ];
}
