// @ts-check
/** @file One entity: its stored state as it changes, a form that calls its methods, and its work. */
import { address, failure, h, quiet, show } from './elements.js';
import { callBody, changedLines, clock, indented, whole } from './format.js';
import { Refused, follow, read, send } from './server.js';
import { followWaiting } from './waiting.js';
import { followHistory, followPending } from './work.js';

/** @typedef {{kind: string, key: string}} Name */

const PAUSE_MS = 1000;
/** Maximum number of lines of a state or a reply that are shown. */
const LINES = 2000;

/** @param {string[]} lines @param {boolean[]} [marked] */
const json = (lines, marked = []) => [
  h('pre.card', {}, lines.slice(0, LINES).map((line, i) => h(marked[i] ? 'mark' : 'div', {}, line))),
  lines.length > LINES && quiet(`The first ${whole(LINES)} of ${whole(lines.length)} lines are shown.`),
];

/** Returns a function that reads the state, and marks the lines of its last change. @param {Name} name */
function stateReader(name) {
  /** @type {{text: string, lines: string[], marked: boolean[], changedAt: number} | null} */
  let last = null;
  return async () => {
    /** @type {Error | null} */
    let absent = null;
    const text = await send('entities/state', name).catch((error) => {
      if (!(error instanceof Refused && error.status === 404)) throw error;
      absent = error;
      return '';
    });
    if (text !== last?.text) {
      const lines = indented(text);
      last = { text, lines, marked: last ? changedLines(last.lines, lines) : [], changedAt: last ? Date.now() : 0 };
    }
    const note = last.changedAt ? `Last change seen at ${clock(last.changedAt)}.` : 'Changes are marked within a second.';
    return [absent ? h('p.card', {}, /** @type {Error} */ (absent).message) : json(last.lines, last.marked), quiet(note)];
  };
}

/** @param {import('./format.js').Argument} argument */
function input({ name, input }) {
  const field = input === 'boolean'
    ? h('select', { name }, ['', 'true', 'false'].map((value) => h('option', {}, value)))
    : h('input', { name, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  return h('label', {}, name, ' ', h('span.quiet', {}, input === 'json' ? 'JSON' : input), field);
}

/** @param {Name} name @param {import('./server.js').Method[]} methods @param {() => void} called */
function callForm(name, methods, called) {
  const [fields, outcome, button] = [h('div'), h('div', { role: 'status' }), h('button.main', {}, 'Call')];
  /** Returns the inputs of the chosen method. `null`: its arguments are written as one object. */
  const inputs = () => (asJson.checked ? null : methods[chosen.selectedIndex].arguments ?? null);
  const reset = () => {
    const object = h('textarea', { 'aria-label': 'Arguments', rows: 5, spellcheck: 'false' }, '{}');
    fields.replaceChildren(...(inputs()?.map(input) ?? [object]));
    show(outcome);
  };
  const chosen = h('select', { 'aria-label': 'Method', onchange: reset }, methods.map((method) => h('option', {}, method.name)));
  const asJson = h('input', { type: 'checkbox', onchange: reset });
  const call = async () => {
    const [all, data] = [inputs(), new FormData(form)];
    const body = all ? callBody(all, (name) => String(data.get(name))) : fields.firstChild.value;
    const reply = await send('entities/call', { ...name, method: chosen.value }, 'POST', body);
    return [quiet(`Reply at ${clock(Date.now())}:`), json(indented(reply))];
  };
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    button.disabled = true;
    show(outcome, await call().catch(failure));
    button.disabled = false;
    called();
  };
  const form = h('form.card', { onsubmit }, h('label', {}, 'Method', chosen), fields,
    h('div.row', {}, button, h('label', {}, asJson, ' Write the arguments as JSON')));
  reset();
  return [form, outcome];
}

/** @param {import('./server.js').Visit} visit */
export function entity(visit) {
  const { program, query, signal } = visit;
  const name = { kind: query.get('kind') ?? '', key: query.get('key') ?? '' };
  const [state, calls, pending, work, history] = Array.from({ length: 5 }, () => h('div'));
  const update = follow(state, signal, PAUSE_MS, stateReader(name));
  followPending(pending, visit, name);
  followWaiting(work, visit, name);
  followHistory(history, visit, name);
  // The form is created once, so that updates do not clear it.
  const created = new AbortController();
  follow(calls, AbortSignal.any([signal, created.signal]), PAUSE_MS, async () => {
    if (!program().may_change) return quiet('This console is read-only.');
    /** @type {import('./server.js').Kinds} */
    const kinds = await read('entities/kinds');
    const methods = kinds[name.kind]?.methods?.filter((method) => method.is_public && !method.is_subscription);
    if (!methods?.length) return quiet('This version has no public method of this kind.');
    created.abort();
    calls.replaceChildren(...callForm(name, methods, update));
  });
  return [
    h('h1', {}, h('a', { href: address('entities', { kind: name.kind }) }, name.kind), '/', h('bdi', {}, name.key)),
    h('div.columns', {}, h('section', {}, h('h2', {}, 'Stored state'), state), h('section', {}, h('h2', {}, 'Call a method'), calls)),
    h('h2', {}, 'Pending work'), pending,
    h('h2', {}, 'Waiting work'), work,
    h('h2', {}, 'History'), history,
  ];
}
