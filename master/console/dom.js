// @ts-check
/**
 * @file Creates and updates elements. A view is created anew for each change and compared with the page, and only differences are
 * applied. Data becomes text nodes and attributes, never HTML, and control characters in text are escaped.
 */
import { ago, exact, lasting, visible } from './words.js';

/** @typedef {Node | string | number | null | undefined | false} Child */
/** @typedef {Child | any[]} Children What may be in an element, in lists of lists, too. */

const SVG = 'http://www.w3.org/2000/svg';
/** Roles of the parts of tables. On phones their layout is not that of tables, so that browsers would not report them. @type {Record<string, string>} */
const ROLES = { table: 'table', thead: 'rowgroup', tbody: 'rowgroup', tr: 'row', th: 'columnheader', td: 'cell' };
/** Elements that update their own content. @type {WeakSet<Element>} */
const own = new WeakSet();

/**
 * Makes an element. Names that begin with `on` are handlers, `style` is an object of properties.
 * @param {string} name `tag.class.class`; `svg:tag` for drawings @param {Record<string, any>} [attributes] @param {Children[]} children
 * @returns {any}
 */
export function h(name, attributes = {}, ...children) {
  const [tag, ...classes] = name.split('.');
  const element = tag.startsWith('svg:')
    ? document.createElementNS(SVG, tag.slice(4))
    : document.createElement(tag);
  if (classes.length) element.setAttribute('class', classes.join(' '));
  if (ROLES[tag]) element.setAttribute('role', ROLES[tag]);
  for (const [key, value] of Object.entries(attributes)) {
    if (value === null || value === undefined || value === false) continue;
    if (key.startsWith('on')) /** @type {any} */ (element)[key] = value;
    else if (key === 'style') {
      const { style } = /** @type {HTMLElement} */ (element);
      for (const [property, to] of Object.entries(value)) style.setProperty(property, String(to));
    } else if (key === 'class') element.classList.add(...String(value).split(' ').filter(Boolean));
    else element.setAttribute(key, value === true ? '' : String(value));
  }
  element.append(...(tag === 'textarea' ? children.map(String) : nodes(children))); // its text is edited or copied, so it is not escaped
  return element;
}

/** @param {Children[]} children @returns {Node[]} */
function nodes(children) {
  const some = /** @type {Child[]} */ (children.flat(Infinity));
  return some
    .filter((child) => child !== null && child !== undefined && child !== false && child !== '')
    .map((child) => (child instanceof Node ? child : document.createTextNode(visible(String(child)))));
}

/** Marks an element that updates its own content. It must be a direct child of the view: when it is moved, it loses its scroll position and selection. @template {Element} E @param {E} element */
export function kept(element) {
  own.add(element);
  return element;
}

const HANDLERS = ['onclick', 'oninput', 'onchange', 'onsubmit', 'onkeydown', 'onpointermove', 'onpointerleave', 'ontoggle'];

/** Last movement of the mouse over the page. Reset by a click or a key, whose effect is shown at once. */
export const pointer = { movedAt: 0 };
/** Time after a movement of the mouse in which a list under it keeps its entries in their places. */
const HOLD_MS = 10_000;

/** Returns whether the user points at an entry of a list, which must not move then. @param {Element} parent */
const isHeld = (parent) => Date.now() - pointer.movedAt < HOLD_MS && (parent.tagName === 'TBODY' || parent.tagName === 'UL' || parent.classList.contains('problems')) && parent.matches(':hover');

/** Updates the content of an element, and reuses its nodes. @param {Element} parent @param {Children[]} children */
export function show(parent, ...children) {
  const wanted = nodes(children);
  /** @type {Map<string, Element>} */
  const keyed = new Map();
  for (const child of parent.children) {
    const key = child.getAttribute('data-key');
    if (key !== null) keyed.set(key, child);
  }
  if (keyed.size && isHeld(parent)) {
    for (const next of wanted) {
      const key = next instanceof Element ? next.getAttribute('data-key') : null;
      const known = keyed.get(key ?? '');
      if (known) match(known, next);
      keyed.delete(key ?? '');
    }
    for (const gone of keyed.values()) gone.classList.add('past');
    return;
  }
  let at = parent.firstChild;
  for (const next of wanted) {
    const key = next instanceof Element ? next.getAttribute('data-key') : null;
    const known = key === null ? null : keyed.get(key);
    if (known && known !== at) {
      parent.insertBefore(known, at);
      at = known;
    }
    if (at && (known === at || fits(at, next))) {
      if (at !== next) match(at, next);
      at = at.nextSibling;
    } else {
      parent.insertBefore(next, at);
    }
  }
  while (at) {
    const gone = at;
    at = at.nextSibling;
    gone.remove();
  }
}

/** Returns whether a node can be updated to another one. @param {Node} there @param {Node} wanted */
function fits(there, wanted) {
  if (there === wanted) return true;
  if (there.nodeName !== wanted.nodeName || own.has(/** @type {Element} */ (there)) || own.has(/** @type {Element} */ (wanted))) return false;
  if (!(there instanceof Element)) return true;
  return there.getAttribute('data-key') === /** @type {Element} */ (wanted).getAttribute('data-key');
}

/** @param {Node} there @param {Node} wanted */
function match(there, wanted) {
  if (!(there instanceof Element) || !(wanted instanceof Element)) {
    if (there.nodeValue !== wanted.nodeValue) there.nodeValue = wanted.nodeValue;
    return;
  }
  if (own.has(there)) return;
  for (const { name } of [...there.attributes]) {
    // The user opens and closes details.
    if (!wanted.hasAttribute(name) && name !== 'open') there.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (there.getAttribute(name) === value || (name === 'open' && there.tagName === 'DETAILS')) continue;
    // The security policy allows styles that scripts set, but no style attributes.
    if (name === 'style') /** @type {HTMLElement} */ (there).style.cssText = value;
    else there.setAttribute(name, value);
  }
  for (const handler of HANDLERS) /** @type {any} */ (there)[handler] = /** @type {any} */ (wanted)[handler];
  show(there, [...wanted.childNodes]);
}

/** The title of a page: its name, which gets the focus when the page is opened, and what stands beside it. @param {Children} name @param {Children[]} more */
export const heading = (name, ...more) => h('div.title', {}, h('h1', { tabindex: -1 }, name), more);

/** Copies a text. Browsers have no clipboard for pages without TLS, but can copy a selection. @param {string} text */
export async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const area = h('textarea.unseen', {}, text);
  document.body.append(area);
  area.select();
  document.execCommand('copy');
  area.remove();
}

/** A button that copies a text. @param {string} word @param {() => string} text @param {Record<string, any>} [attributes] */
const copyButton = (word, text, attributes) => h('button', {
  ...attributes, onclick: async (/** @type {any} */ { target }) => {
    await copy(text());
    show(target, 'Copied');
    setTimeout(() => show(target, word), 2000);
  },
}, word);

/** Copies the address of what is shown. */
export const copyLink = () => copyButton('Copy link', () => location.href, { 'data-shortcut': 'y', title: 'Copy the address of what is shown, key y' });

/** Shows a command that can be copied. @param {string} text */
export const command = (text) => h('div.copied', {}, h('pre.command', {}, text), copyButton('Copy', () => text));

/** Does something at once. Shows a dialog only if it is refused. @param {string} title @param {Promise<unknown>} done */
export const attempt = (title, done) => done.catch((error) => confirm(title, h('p.problem', {}, error.message), '', async () => {}));

/** A group of buttons, of which one can be pressed. @param {[string, boolean | null, () => void][]} all The word, whether it is pressed, what it does. */
export const choice = (all) => h('span.choice', {}, all.map(([word, is, onclick]) => h('button', { 'aria-pressed': is === null ? null : String(is), onclick }, word)));

/** Calls a function repeatedly while an element is shown, for data without events. */
export class Looks {
  shown = '';
  #timer = 0;

  /** @param {number} pause */
  constructor(pause) {
    this.pause = pause;
  }

  /** Starts, unless it has started. @param {string} what @param {() => Promise<unknown>} look @param {() => void} [fresh] Called before it is another. */
  begin(what, look, fresh) {
    if (this.shown === what) return;
    this.end();
    fresh?.();
    this.shown = what;
    const again = async () => {
      await look().catch(() => {});
      if (this.shown === what) this.#timer = setTimeout(again, document.hidden ? 10 * this.pause : this.pause);
    };
    again();
  }

  end() {
    clearTimeout(this.#timer);
    this.shown = '';
  }
}

/** A time, relative to now. The tooltip has the exact time. @param {number | undefined | null} at */
export const when = (at) => (at ? h('time', { title: exact(at), datetime: new Date(at).toISOString() }, ago(at)) : h('span', {}, '–'));

/** The duration of a state. The tooltip has the time at which it began. @param {number} at */
export const since = (at) => (at ? h('time', { title: `since ${exact(at)}`, datetime: new Date(at).toISOString() }, lasting(Date.now() - at)) : '–');

/** Offers a text as a download. @param {Blob} blob @param {string} name */
export function save(blob, name) {
  const link = h('a', { href: URL.createObjectURL(blob), download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/** Shows a name. Characters that change the direction of text have no effect outside of it. @param {string} text */
export const bdi = (text) => h('bdi', {}, text);

/**
 * Asks before something is done, and shows why it was refused.
 * @param {string} title @param {Children} body @param {string} action The label of the button. Without one, the dialog only informs.
 * @param {(form: FormData, force: boolean) => Promise<unknown>} act Forced if it was refused because of another change, and is confirmed again.
 * @param {boolean} [ends] Whether it ends or removes something.
 */
export function confirm(title, body, action, act, ends = false) {
  const problem = h('p.problem', { role: 'alert' });
  const button = h('button.main', { type: 'submit', class: ends ? 'danger' : '', hidden: !action }, action);
  let force = false;
  const dialog = h(
    'dialog',
    { 'aria-label': title },
    h('form', {
      onsubmit: async (/** @type {SubmitEvent} */ event) => {
        event.preventDefault();
        button.disabled = true;
        try {
          await act(new FormData(/** @type {HTMLFormElement} */ (event.target)), force);
          dialog.close();
        } catch (error) {
          force = /** @type {any} */ (error).status === 409;
          show(button, force ? `Force ${action.toLowerCase()}` : action);
          show(problem, /** @type {Error} */ (error).message);
        }
        button.disabled = false;
      },
    }, h('h2', {}, title), body, problem, h('menu', {}, h('button', { type: 'button', onclick: () => dialog.close() }, action ? 'Cancel' : 'Close'), button)),
  );
  dialog.addEventListener('close', () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}
