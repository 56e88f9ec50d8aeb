// @ts-check
/** @file Creates elements. Data always becomes text, never HTML. */
import { visible } from './format.js';

/** @typedef {Node | string | number | null | undefined | false | any[]} Content Lists may be nested. */

/** @param {Content[]} content @returns {Node[]} */
const nodes = (content) => /** @type {any[]} */ (content).flat(Infinity)
  .filter((one) => one || one === 0)
  .map((one) => (one instanceof Node ? one : new Text(visible(String(one)))));

/**
 * Creates an element. Attributes whose names begin with `on` are handlers.
 * @param {string} name `tag.class.class` @param {Record<string, any>} [attributes] @param {Content[]} content
 * @returns {any}
 */
export function h(name, attributes = {}, ...content) {
  const [tag, ...classes] = name.split('.');
  const isDrawing = ['svg', 'path', 'line'].includes(tag);
  const element = isDrawing ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  element.classList.add(...classes);
  for (const [key, value] of Object.entries(attributes)) {
    if (key.startsWith('on')) element.addEventListener(key.slice(2), value);
    else if (value || value === 0) element.setAttribute(key, value === true ? '' : value);
  }
  element.append(...nodes(content));
  return element;
}

/** @param {Node} present @param {Node} next */
const haveSameTag = (present, next) => present instanceof Element && present.cloneNode().isEqualNode(next.cloneNode());

/**
 * Updates the content of an element. Parts that are equal stay, so that they keep the focus and the selection, and
 * receive a click that has begun. They also keep their handlers, so everything that a handler uses must be in an
 * attribute of its element.
 * @param {Element} parent @param {Content[]} content
 */
export function show(parent, ...content) {
  const wanted = nodes(content);
  wanted.forEach((next, i) => {
    const present = parent.childNodes[i];
    if (!present) parent.append(next);
    else if (haveSameTag(present, next)) show(/** @type {Element} */ (present), [...next.childNodes]);
    else if (!present.isEqualNode(next)) present.replaceWith(next);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/**
 * Creates a table. On phones each row is a block, in which the cells show the names of their columns.
 * @param {string[]} columns Those of numbers begin with `#`. @param {Content[][]} rows
 */
export function table(columns, rows) {
  const name = (/** @type {number} */ i) => columns[i].replace(/^#/, '');
  const look = (/** @type {number} */ i) => (columns[i].startsWith('#') ? '.number' : '');
  const cell = (/** @type {Content} */ value, /** @type {number} */ i) => h(`td${look(i)}`, { 'data-name': name(i) }, value);
  return h('table', {},
    h('thead', {}, h('tr', {}, columns.map((_, i) => h(`th${look(i)}`, {}, name(i))))),
    h('tbody', {}, rows.map((row) => h('tr', {}, row.map(cell)))));
}

/** Creates a row of figures with their names. Figures without a value are left out. @param {[string, Content][]} all */
export const facts = (all) => h('dl.facts', {},
  all.filter(([, value]) => value).map(([name, value]) => h('div', {}, h('dt', {}, name), h('dd', {}, value))));

/** @param {Content[]} content */
export const quiet = (...content) => h('p.quiet', {}, content);

/** @param {any} error */
export const failure = (error) => h('p.error', { role: 'alert' }, error.message);

/** Returns the address of a view. @param {string} view @param {Record<string, string>} [query] */
export const address = (view, query) => `#/${view}${query ? `?${new URLSearchParams(query)}` : ''}`;

/** @param {string} kind @param {string} key @param {string} [text] */
export const entityLink = (kind, key, text = `${kind}/${key}`) =>
  h('a', { href: address('entity', { kind, key }) }, h('bdi', {}, text));

/**
 * Asks before an action, and shows the reason if it fails.
 * @param {string} title @param {Content} body @param {string} verb @param {() => Promise<unknown>} act
 */
export function confirm(title, body, verb, act) {
  const outcome = h('div');
  const button = h('button.main', {
    onclick: async () => {
      button.disabled = true;
      await act().then(() => dialog.close(), (error) => show(outcome, failure(error)));
      button.disabled = false;
    },
  }, verb);
  const dialog = h('dialog', { 'aria-label': title, onclose: () => dialog.remove() }, h('h2', {}, title), body, outcome,
    h('div.row', {}, h('button', { onclick: () => dialog.close() }, 'Cancel'), button));
  document.body.append(dialog);
  dialog.showModal();
}
