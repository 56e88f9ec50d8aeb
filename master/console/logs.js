// @ts-check
/** @file Shows files of sandboxes and the log of the master: lines that report errors or contain a text, or all lines, which are followed. Shown lines are only added to, so that selections stay. */
import { ask, isSignedIn } from './api.js';
import { ofTask, sandbox, tasks } from './cluster.js';
import { choice, copyLink, h, kept, save, show } from './dom.js';
import { Search } from './finding.js';
import { joined, sizeIn, tellsError, timeOf } from './lines.js';
import { machineLink, say } from './links.js';
import { hasFailed, isLive, why } from './states.js';
import { readPart, sizeOf } from './tail.js';
import { bytes, clock, count, hue, lasting, plain } from './words.js';

/** Maximum length of a request: the limit of agents. */
const PIECE = 64 * 1024;
/** Maximum number of shown lines. The first ones are removed. */
const LINES_MAX = 20_000;
const LOOK_MS = 1000;
/** Pause after a key press before a search begins. */
const TYPING_MS = 250;
/** Distance from the end of the text, in pixels, at which it is followed. */
const NEAR = 40;

/** @typedef {import('./tail.js').Place} Place */
/** @typedef {import('./cluster.js').Task} Task */
/** @typedef {import('./finding.js').Known} Known */
/** @typedef {import('./finding.js').FoundRow} FoundRow */
/**
 * @typedef {{label: string, place: Place, path: string, name: string, here: Record<string, string>, task?: Task}} Source
 *   `label`: shown before each line, unless empty. `name`: name of the downloaded file. `here`: settings of the page that show only this file.
 * @typedef {Source & {from: number, next: number, size: number, open: HTMLElement | null, text: string, link: string}} Reader
 *   `from`, `next`: the shown part, in bytes. `open`: the last line if it is incomplete, with its `text`. `link`: address of a line, without its position.
 * @typedef {{reader: Reader, text: string, offset: number}} Row `offset`: NaN if it is unknown.
 */

/** Returns whether the user has selected text in an element. @param {Element} element */
const isSelected = (element) => {
  const selection = getSelection();
  return Boolean(selection && !selection.isCollapsed && element.contains(selection.anchorNode));
};

/**
 * Returns the output of tasks as sources of a log.
 * @param {Task[]} some @param {string} file Empty: stdout and stderr. @param {boolean} names Whether the address of a line names its task. @returns {Source[]}
 */
export const outputOf = (some, file, names) => some.flatMap((task) => (file ? [file] : ['stdout', 'stderr']).map((name) => ({
  label: some.length > 1 ? task.run ?? task.id : '', place: (page, query) => ofTask(task, page, query), path: `${sandbox(task)}/${name}`, name: `${task.id}-${name}`.replace(/[^\w.-]+/g, '_'),
  here: { file: name, ...(names && { task: task.id }) }, task,
})));

/** Shows one or several files until `stop` is called. */
export class Log {
  /** @type {Reader[]} */ #readers;
  #follows = true;
  #stopped = false;
  #failed = '';
  /** Number of jumps. What was read before one is not shown. */
  #jumps = 0;
  #typing = 0;
  /** Address of the selected line, which is found again when lines are drawn anew. */
  #selected = '';
  /** @type {Search} */ #errors;
  /** @type {Search | null} */ #text = null;
  /** Selected lines: `errors`, or `all`. */
  #which = '';
  /** What the address selects. @type {string | null} */ #said = null;
  #lines = h('pre.log', { tabindex: 0, 'aria-label': 'Log' });
  #results = h('pre.log', { tabindex: 0, 'aria-label': 'Found lines', hidden: true });
  #note = h('span.quiet', { role: 'status' });
  #choice = h('span');
  #end = h('p.quiet.end');
  #earlier = h('button', { onclick: () => this.#back(), hidden: true }, 'Earlier');
  #tail = h('button', { onclick: () => this.#toEnd(), 'data-shortcut': 'f', title: 'Key f', 'aria-pressed': 'true' }, 'Follow');

  /** @param {Source[]} sources @param {URLSearchParams} query */
  constructor(sources, query) {
    const [path, settings] = location.hash.split('?');
    this.#readers = sources.map((source) => {
      const said = new URLSearchParams(settings);
      for (const name of ['at', 'find', 'lines']) said.delete(name);
      for (const [name, value] of Object.entries(source.here)) said.set(name, value);
      return { ...source, from: -1, next: 0, size: 0, open: null, text: '', link: `${path}?${said}${said.size ? '&' : ''}at=` };
    });
    this.field = h('input', {
      type: 'search', placeholder: 'Search the whole log', 'aria-label': 'Search the whole log', oninput: () => {
        clearTimeout(this.#typing);
        this.#typing = setTimeout(() => this.#go({ find: this.field.value }), TYPING_MS);
      },
    });
    const [{ place, path: file, name }] = sources;
    const url = place('files/download', { path: file });
    const step = (/** @type {string} */ text, /** @type {string} */ title, /** @type {string} */ key, /** @type {number} */ by) => h('button', { title: `${title}, key ${key}`, 'aria-label': title, 'data-shortcut': key, onclick: () => this.#step(by) }, text);
    this.element = kept(h('div.logs', {}, h('div.tools', {}, this.field, this.#choice, h('span.choice', {}, step('↑', 'Previous error', 'E', -1), step('↓', 'Next error', 'e', 1)), this.#note, h('span.push'), this.#earlier, this.#tail, copyLink(), sources.length > 1 ? null : h('a.button', {
      href: url, download: name,
      onclick: async (/** @type {Event} */ event) => {
        if (!isSignedIn()) return;
        event.preventDefault(); // the link must not contain a token
        save(await (await ask(url)).blob(), name);
      },
    }, 'Download')), this.#lines, this.#results, this.#end));
    this.#lines.addEventListener('scroll', () => {
      const { scrollTop, scrollHeight, clientHeight } = this.#lines;
      if (clientHeight) this.#setFollows(scrollHeight - scrollTop - clientHeight < NEAR);
    });
    this.#errors = new Search(this.#readers, '', () => this.#draw());
    this.show(query);
    this.#run();
  }

  stop() {
    this.#stopped = true;
    this.#errors.stop();
    this.#text?.stop();
  }

  /** Selects the lines that the address of the page names. @param {URLSearchParams} query */
  show(query) {
    const [at, find, which] = ['at', 'find', 'lines'].map((name) => query.get(name) ?? '');
    const said = [at, find, which].join('\n');
    if (said === this.#said) return;
    const before = this.#said;
    this.#said = said;
    if (document.activeElement !== this.field) this.field.value = find;
    this.#text?.stop();
    this.#text = find ? new Search(this.#readers, find, () => this.#draw()) : null;
    this.#which = which || (!at && this.#readers.some(({ task }) => task && hasFailed(task)) ? 'errors' : 'all');
    if (at) this.#jump(Number(at));
    else if (before) this.#toEnd();
    this.#draw();
  }

  /** Stores a selection in the address, and shows it. @param {Record<string, string>} change */
  #go(change) {
    say({ at: '', find: '', lines: '', ...change });
    this.show(new URLSearchParams(location.hash.split('?')[1]));
  }

  /** @param {boolean} follows */
  #setFollows(follows) {
    this.#follows = follows;
    this.#tail.setAttribute('aria-pressed', String(follows));
  }

  /** Shows the end of the files. */
  #toEnd() {
    for (const reader of this.#readers) if (reader.size - reader.next > PIECE) reader.from = -1; // the part between is left out
    if (this.#readers.some(({ from }) => from < 0)) this.#empty();
    this.#setFollows(true);
    this.#lines.scrollTop = this.#lines.scrollHeight;
  }

  #empty() {
    this.#jumps += 1;
    this.#lines.replaceChildren();
    for (const reader of this.#readers) Object.assign(reader, { open: null, text: '', from: -1 });
  }

  async #run() {
    while (!this.#stopped) {
      const jumps = this.#jumps;
      const read = await Promise.allSettled(this.#readers.map((reader) => this.#read(reader)));
      const files = read.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
      this.#failed = files.length ? '' : /** @type {PromiseRejectedResult} */ (read[0]).reason.message;
      if (jumps === this.#jumps) this.#append(joined(files));
      this.#tell();
      const behind = this.#follows && files.some((rows) => rows.length) && this.#readers.some(({ next, size }) => next < size);
      if (!behind) await new Promise((resolve) => setTimeout(resolve, document.hidden ? 5 * LOOK_MS : LOOK_MS));
    }
  }

  /** Reads what was added to a file. After a jump to an earlier part, more is read when the user has reached its end. @param {Reader} reader @returns {Promise<Row[]>} */
  async #read(reader) {
    const jumps = this.#jumps;
    const size = await sizeOf(reader.place, reader.path);
    if (jumps !== this.#jumps) return [];
    reader.size = size;
    const fresh = reader.from < 0 || size < reader.next; // the first look, or the file was truncated
    const from = fresh ? Math.max(0, size - Math.floor(PIECE / this.#readers.length)) : reader.next;
    if (fresh) Object.assign(reader, { from, next: from, open: null, text: '' });
    if (from >= size || !this.#follows) return [];
    const { text, next } = await readPart(reader.place, reader.path, from, Math.min(size, from + PIECE));
    if (jumps !== this.#jumps) return [];
    reader.next = next;
    return fresh ? this.#begin(reader, text, from) : this.#split(reader, text, from);
  }

  /** Shows a file from the first complete line of a text on. @param {Reader} reader @param {string} text @param {number} from */
  #begin(reader, text, from) {
    const cut = from ? text.indexOf('\n') + 1 : 0;
    reader.from = from + sizeIn(text.slice(0, cut));
    return this.#split(reader, text.slice(cut), reader.from);
  }

  /** Splits text of a file into complete lines. The rest is the beginning of the next one. @param {Reader} reader @param {string} added @param {number} from @returns {Row[]} */
  #split(reader, added, from) {
    let offset = from - sizeIn(reader.text);
    const texts = (reader.text + added).split('\n');
    reader.text = texts.pop() ?? '';
    return texts.map((text) => {
      const row = { reader, text: plain(text), offset };
      offset += text.includes('\ufffd') ? NaN : sizeIn(text) + 1; // invalid characters have an unknown size
      return row;
    });
  }

  /** @param {Row} row @param {string} [sought] */
  #line({ reader, text, offset }, sought) {
    const { label, link, here } = reader;
    return h('span.line', { class: `${tellsError(text) ? 'e ' : ''}${link + offset === this.#selected ? 'on ' : ''}${!label && here.file === 'stderr' && this.#readers.length > 1 ? 'stderr' : ''}` },
      offset >= 0 ? h('a.at', { href: link + offset, title: 'Link to this line', tabindex: -1, 'aria-hidden': 'true' }) : null,
      label ? h('b', { class: hue(label) }, label, ' ') : null, sought ? marked(text, sought.toLowerCase()) : text, '\n');
  }

  /** Adds lines below the shown ones. @param {Row[]} rows */
  #append(rows) {
    const { scrollTop } = this.#lines;
    const fresh = rows.flatMap((row) => {
      const line = this.#line(row);
      const { open } = row.reader;
      row.reader.open = null;
      open?.replaceWith(line);
      return open ? [] : [line];
    });
    this.#lines.append(...fresh);
    for (const reader of this.#readers) {
      if (!reader.text) continue;
      const line = this.#line({ reader, text: plain(reader.text), offset: reader.next - sizeIn(reader.text) });
      if (reader.open) reader.open.replaceWith(line);
      else this.#lines.append(line);
      reader.open = line;
    }
    const extra = this.#lines.childElementCount - LINES_MAX;
    if (extra > 0 && this.#follows && !isSelected(this.#lines)) for (let i = 0; i < extra; i++) this.#lines.firstChild.remove();
    const news = [this.#errors, this.#text].map((search) => rows.filter((row) => search?.add(row)).length);
    if (news.some(Boolean)) this.#draw();
    if (this.#follows && !isSelected(this.#lines)) this.#lines.scrollTop = this.#lines.scrollHeight;
    else this.#lines.scrollTop = scrollTop;
  }

  /** Reads the part before the first shown line. */
  async #back() {
    const [reader] = this.#readers;
    const to = reader.from;
    const start = Math.max(0, to - PIECE);
    const { text } = await readPart(reader.place, reader.path, start, to);
    if (reader.from !== to) return;
    const height = this.#lines.scrollHeight - this.#lines.scrollTop;
    const { text: rest } = reader;
    reader.text = '';
    const rows = this.#begin(reader, text, start);
    reader.text = rest;
    this.#lines.prepend(...rows.map((row) => this.#line(row)));
    this.#lines.scrollTop = this.#lines.scrollHeight - height;
    this.#tell();
  }

  /** Shows the lines around a position. @param {number} offset */
  async #jump(offset) {
    const [reader] = this.#readers;
    this.#empty();
    this.#setFollows(false);
    const jumps = this.#jumps;
    const read = async () => {
      const size = await sizeOf(reader.place, reader.path);
      const start = Math.max(0, Math.min(offset, size) - PIECE / 4);
      return { size, start, ...(await readPart(reader.place, reader.path, start, Math.min(size, start + PIECE))) };
    };
    let part = null;
    while (!part) {
      part = await read().catch(() => null);
      if (jumps !== this.#jumps || this.#stopped) return;
      if (!part) await new Promise((resolve) => setTimeout(resolve, LOOK_MS)); // `#run` shows the error
    }
    const { size, start, text, next } = part;
    Object.assign(reader, { size, next });
    this.#append(this.#begin(reader, text, start));
    const lines = [...this.#lines.children];
    this.#select(lines.findLast((line) => Number(line.querySelector('.at')?.getAttribute('href').split('at=')[1]) <= offset));
    const line = this.#lines.querySelector('.on');
    this.#lines.scrollTop = line ? line.offsetTop - this.#lines.offsetTop - this.#lines.clientHeight / 3 : 0;
    this.#tell();
  }

  /** Goes to the next or previous line that reports an error or was found. @param {number} by */
  #step(by) {
    const box = this.#lines.hidden ? this.#results : this.#lines;
    const lines = [...box.querySelectorAll(this.#text ? '.line:has(mark)' : '.e')];
    const at = lines.indexOf(box.querySelector('.on'));
    const next = lines.at(at < 0 ? (by > 0 ? 0 : -1) : (at + by) % lines.length);
    this.#select(next);
    next?.scrollIntoView({ block: 'center' });
  }

  /** Marks a line. @param {Element} [line] */
  #select(line) {
    for (const box of [this.#lines, this.#results]) box.querySelector('.on')?.classList.remove('on');
    line?.classList.add('on');
    this.#selected = line?.querySelector('.at')?.getAttribute('href') ?? '';
  }

  /** Returns the search whose results are shown, or `null` for all lines. */
  #shown() {
    return this.#text ?? (this.#which === 'errors' && (this.#errors.found || this.#errors.searching) ? this.#errors : null);
  }

  #draw() {
    const search = this.#shown();
    const { found, left } = this.#errors;
    const size = this.#readers.reduce((sum, reader) => sum + reader.size, 0);
    [this.#lines.hidden, this.#results.hidden] = [Boolean(search), !search];
    show(this.#choice, found || search ? choice([
      ...(found ? [/** @type {[string, boolean, () => void]} */ ([`${count(found, 'error')}${left ? ` in the last ${bytes(size - left)}` : ''}`, search === this.#errors, () => this.#go({ lines: 'errors' })])] : []),
      ['All lines', !search, () => this.#go({ lines: 'all' })],
    ]) : null);
    if (search) {
      const atEnd = this.#results.scrollHeight - this.#results.scrollTop - this.#results.clientHeight < NEAR;
      show(this.#results, this.#rows(search));
      if (atEnd) this.#results.scrollTop = this.#results.scrollHeight;
    } else if (this.#follows) this.#lines.scrollTop = this.#lines.scrollHeight;
    this.#tell();
  }

  /** Shows found lines, and links to the lines between them. @param {Search} search */
  #rows(search) {
    /** @type {Map<Reader, FoundRow>} */
    const last = new Map();
    const single = this.#readers.length === 1;
    const rows = search.rows().map((row) => {
      const { reader, offset, back } = row;
      const before = last.get(reader);
      const known = search.known.get(reader);
      const hidden = before ? before.back - back - 1 : (known?.lines ?? 0) - back;
      const [from, to] = [timeOf(before?.text ?? ''), timeOf(row.text)];
      last.set(reader, row);
      const line = this.#line(row, search.text);
      line.setAttribute('data-key', `${this.#readers.indexOf(reader)} ${offset}`);
      return [hidden > 0 && (single || before) ? h('span.gap', { 'data-key': `gap ${offset}` }, h('a', { href: reader.link + (before?.end ?? known?.from) }, `Show ${count(hidden, 'line')}`), from && to && !search.text ? ` ${lasting(to - from)} without errors` : '') : null, line];
    });
    const more = search.left && !search.searching ? h('span.gap', { 'data-key': 'more' }, h('button.plain', { onclick: () => search.more() }, `Search the ${bytes(search.left)} before`)) : null;
    return [more, rows];
  }

  /** Says how much is shown, and how the task has ended. */
  #tell() {
    const size = this.#readers.reduce((sum, reader) => sum + reader.size, 0);
    const read = this.#readers.reduce((sum, { from, next }) => sum + Math.max(0, next - Math.max(from, 0)), 0);
    const search = this.#shown();
    this.#earlier.hidden = this.#readers[0].from <= 0 || this.#readers.length > 1 || Boolean(search);
    this.#tail.hidden = Boolean(search);
    show(this.#note, search?.searching ? (search.left ? `Searching the ${bytes(search.left)} before…` : 'Searching…') : search?.problem ? search.problem : this.#text ? `${count(this.#text.found, 'line')} found`
      : this.#failed || (!size ? 'empty so far' : read < size && !search ? `${bytes(read)} of ${bytes(size)}` : bytes(size)));
    const [{ task: first }] = this.#readers;
    const task = first && (tasks.get(first.key) ?? first);
    const ended = task && !isLive(task) && this.#readers.every((reader) => reader.task?.key === task.key);
    show(this.#end, ended ? [h('b', {}, why(task) || 'It has ended'), ` at ${clock(task.since)} on `, machineLink(task.agent)] : null);
  }
}

/** Returns a line with marked matches. @param {string} line @param {string} sought */
function marked(line, sought) {
  const parts = [];
  const small = line.toLowerCase();
  let at = 0;
  // If lower case changes the length of the line, matches are not marked.
  for (let found = small.length === line.length ? small.indexOf(sought) : -1; found >= 0; found = small.indexOf(sought, at)) {
    parts.push(line.slice(at, found), h('mark', {}, line.slice(found, found + sought.length)));
    at = found + sought.length;
  }
  return [...parts, line.slice(at)];
}
