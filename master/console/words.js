// @ts-check
/** @file Formats numbers, times and names. Pure. */

const SECOND = 1000;
const UNITS = /** @type {const} */ ([['d', 86400], ['h', 3600], ['min', 60], ['s', 1]]);

/** Returns a rounded duration. @param {number} ms */
export function lasting(ms) {
  const seconds = Math.max(0, Math.round(ms / SECOND));
  for (const [unit, length] of UNITS) {
    if (seconds < length) continue;
    const count = Math.floor(seconds / length);
    if (unit === 'h' && count < 10) {
      const minutes = Math.floor((seconds % 3600) / 60);
      return minutes ? `${count} h ${minutes} min` : `${count} h`;
    }
    return `${count} ${unit === 'd' ? (count === 1 ? 'day' : 'days') : unit}`;
  }
  return '0 s';
}

/** @param {number} at @param {number} [now] */
export function ago(at, now = Date.now()) {
  const passed = now - at;
  return passed < 3 * SECOND ? 'just now' : `${lasting(passed)} ago`;
}

/** Exact times, which are slow to format. @type {Map<number, string>} */
const times = new Map();
const TIMES_MAX = 5000;

/** Returns the exact time for a tooltip. @param {number} at */
export function exact(at) {
  let text = times.get(at);
  if (text === undefined) {
    if (times.size > TIMES_MAX) times.clear();
    times.set(at, (text = new Date(at).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'long' })));
  }
  return text;
}

/** Returns the time of day. @param {number} at */
export const clock = (at) => new Date(at).toLocaleTimeString(undefined, { hour12: false });

/** Returns the parts of a date, such as `Wed`, `Dec` and `23`. @param {number} at */
const dateParts = (at) => new Date(at).toDateString().split(' ');

/** Returns the time of day. Earlier times are a weekday, or a date. @param {number} at @param {number} [now] */
export function brief(at, now = Date.now()) {
  const [weekday, month, day] = dateParts(at);
  if (new Date(at).toDateString() === new Date(now).toDateString()) return new Date(at).toTimeString().slice(0, 5);
  return now - at < 6 * 86_400 * SECOND ? weekday : `${Number(day)} ${month}`;
}

/** Returns the day of a time. @param {number} at @param {number} [now] */
export function dayOf(at, now = Date.now()) {
  const date = new Date(at).toDateString();
  if (date === new Date(now).toDateString()) return 'Today';
  if (date === new Date(now - 86_400 * SECOND).toDateString()) return 'Yesterday';
  const [weekday, month, day] = dateParts(at);
  return `${weekday}, ${Number(day)} ${month}`;
}

// Browsers load the formats of languages from disk at their first use, which delays the drawing.
// So the first screen does without them.

/** Returns an integer with thousands separators. @param {number} value */
export const whole = (value) => String(value).replace(/\B(?=(\d{3})+$)/g, ',');

/** @param {number} value */
export function number(value) {
  const digits = Math.abs(value) >= 100 ? 0 : Math.abs(value) >= 10 ? 1 : 2;
  const rounded = Number(value.toFixed(digits));
  return Number.isInteger(rounded) ? whole(rounded) : String(rounded);
}

/** @param {number} bytes */
export function bytes(bytes) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let unit = 0;
  while (Math.abs(bytes) >= 1024 && unit < units.length - 1) {
    bytes /= 1024;
    unit += 1;
  }
  return `${number(bytes)} ${units[unit]}`;
}

/** @type {Record<string, string>} */
const NAMES = { cpus: 'CPUs', mem: 'memory', disk: 'disk', gpus: 'GPUs' };

/** @param {string} resource */
export const named = (resource) => NAMES[resource] ?? resource;

/** Returns an amount with its unit. @param {string} resource @param {number} value */
export function amount(resource, value) {
  if (resource === 'mem' || resource === 'disk') return bytes(value * 2 ** 20);
  if (resource === 'cpus') return `${number(value)} ${value === 1 ? 'CPU' : 'CPUs'}`;
  if (resource === 'gpus') return `${number(value)} ${value === 1 ? 'GPU' : 'GPUs'}`;
  return `${number(value)} ${resource}`;
}

/** Returns a part of an amount. A unit that both have is written once. @param {string} resource @param {number} part @param {number} whole */
export function partOf(resource, part, whole) {
  const [some, all] = [amount(resource, part), amount(resource, whole)];
  const unit = all.slice(all.indexOf(' '));
  return `${some.endsWith(unit) || resource === 'cpus' || resource === 'gpus' || !part ? some.split(' ')[0] : some} of ${all}`;
}

/** @param {Record<string, number>} amounts */
export function amounts(amounts) {
  const some = Object.entries(amounts).filter(([, value]) => value > 0);
  const order = ['cpus', 'gpus', 'mem', 'disk'];
  const place = (/** @type {string} */ name) => (order.indexOf(name) + order.length + 1) % (order.length + 1);
  some.sort(([a], [b]) => place(a) - place(b));
  return some.map(([name, value]) => amount(name, value) + (name === 'disk' ? ' disk' : '')).join(', ') || 'nothing';
}

/** @param {number} count @param {string} one @param {string} [many] */
export const count = (count, one, many = `${one}s`) => `${whole(count)} ${count === 1 ? one : many}`;

// Control sequences of terminals.
const ESCAPES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[PX^_][^\x1b]*(?:\x1b\\)?|[@-Z\\-_]|[ -/]+[0-~])/g;
const CONTROLS = /[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]/g;

/** Returns the output of a program without control sequences. @param {string} text */
export const plain = (text) =>
  text.replace(ESCAPES, '').replace(/\r+\n/g, '\n').replace(/^.*\r(?=[^\n])/gm, '').replace(CONTROLS, '');

/** Returns one of a few colors. A name always has the same one. @param {string} name */
export function hue(name) {
  let hash = 2166136261;
  for (let i = 0; i < name.length; i++) hash = Math.imul(hash ^ name.charCodeAt(i), 16777619);
  return `hue${((hash ^ (hash >>> 15)) >>> 0) % 8}`;
}

/** @type {Intl.Collator | undefined} */
let collator;
/** Compares texts with numbers by value: web.9 before web.10. @param {string} a @param {string} b */
export const byName = (a, b) => (collator ??= new Intl.Collator('en', { numeric: true })).compare(a, b);

/** Returns the address of a view within the page. @param {string} kind @param {string[]} ids */
export const path = (kind, ...ids) => `#/${[kind, ...ids].map(encodeURIComponent).join('/')}`;

/** Fields of a definition that differ between all versions. */
const ALWAYS = new Set(['version', 'ports']);

/** Returns a definition whose variables and labels are fields of their own. @param {Record<string, any>} told */
const flat = (told) => Object.fromEntries(Object.entries(told).flatMap(([name, value]) => (MAPS.has(name) ? Object.entries(value ?? {}).map(([key, one]) => [`${name} ${key}`, one]) : [[name, value]])));
/** Fields that map names to values. */
const MAPS = new Set(['env', 'labels']);

/** Returns the fields that differ between two definitions, as text. @param {Record<string, any>} old @param {Record<string, any>} changed */
export function differences(old, changed) {
  const [before, after] = [flat(old), flat(changed)];
  const text = (/** @type {any} */ value) => (value === undefined || value === null || value === '' ? 'none' : typeof value === 'string' ? value : JSON.stringify(value));
  const names = [...new Set([...Object.keys(before), ...Object.keys(after)])].filter((name) => !ALWAYS.has(name));
  return names.flatMap((name) => (text(before[name]) === text(after[name]) ? [] : [{ name, before: text(before[name]), after: text(after[name]) }]));
}

/** Maximum number of search results, and of those of the same order. */
const HITS = { all: 12, alike: 6 };

/** A search result. Those with a lower `order` come first. @typedef {{order: number, name: string, id: string, what: string, href: string}} Hit */

/**
 * Returns what matches a text in its name or id. An exact name or id comes first, then the order counts, then how well it matches.
 * @param {string} text @param {Hit[]} all @returns {Hit[]}
 */
export function ranked(text, all) {
  const sought = text.trim().toLowerCase();
  const found = all.flatMap((hit) => {
    const [name, id] = [hit.name.toLowerCase(), hit.id.toLowerCase()];
    const exact = name === sought || id === sought;
    const fit = exact ? 0 : name.startsWith(sought) ? 1 : name.includes(sought) ? 2 : id.includes(sought) ? 3 : -1;
    return fit < 0 ? [] : [{ hit, key: [exact && hit.order < 3 ? 0 : 1, hit.order, fit] }];
  });
  found.sort(({ key: a, hit }, { key: b, hit: other }) => a[0] - b[0] || a[1] - b[1] || a[2] - b[2] || byName(hit.name, other.name));
  /** @type {Map<number, number>} */
  const counts = new Map();
  return found.map(({ hit }) => hit).filter(({ order }) => {
    counts.set(order, (counts.get(order) ?? 0) + 1);
    return (counts.get(order) ?? 0) <= HITS.alike;
  }).slice(0, HITS.all);
}

/** Groups values by a key, in their order. Like `Map.groupBy`, which older browsers lack. @template T, K @param {Iterable<T>} values @param {(value: T) => K} key */
export function groupBy(values, key) {
  /** @type {Map<K, T[]>} */
  const groups = new Map();
  for (const value of values) {
    const name = key(value);
    const group = groups.get(name);
    if (group) group.push(value);
    else groups.set(name, [value]);
  }
  return groups;
}

const BIDIRECTIONAL = /[\u0590-\u08ff\u200e\u200f\u202a-\u202e\u2066-\u2069\ufb1d-\ufefc]/;

/** Returns a name for the use in a sentence. Characters that change the direction of text have no effect after it. @param {string} name */
export const isolated = (name) => (BIDIRECTIONAL.test(name) ? `\u2068${name}\u2069` : name);

/** Escapes control characters as the commands do. They could make a name look like another one. @param {string} text */
export const visible = (text) => text.replace(/[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e]/g, (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, '0')}`);

/** Returns an ISO 8601 duration as text, such as `1 day` or `1 h 30 min`. Years and months are returned unchanged. @param {string} period */
export function periodWords(period) {
  const [, weeks = 0, days = 0, hours = 0, minutes = 0, seconds = 0] = /^P(?:(\d+)W)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)S)?)?$/.exec(period)?.map(Number) ?? [];
  let rest = (((weeks || 0) * 7 + (days || 0)) * 24 + (hours || 0)) * 3600 + (minutes || 0) * 60 + (seconds || 0);
  const parts = UNITS.flatMap(([unit, length]) => {
    const amount = Math.floor(rest / length);
    rest -= amount * length;
    return amount ? [`${amount} ${unit === 'd' ? (amount === 1 ? 'day' : 'days') : unit}`] : [];
  });
  return parts.join(' ') || period;
}

const DAY = 86_400 * SECOND;

/** Returns the time of day, and the date if it is not within a day. @param {number} at @param {number} [now] */
export const soon = (at, now = Date.now()) => (Math.abs(at - now) < DAY ? clock(at) : exact(at));

/** Returns a text with a capital first letter, unless it begins with a name such as `shop_db.1`. @param {string} text */
export const capital = (text) => text.replace(/^[a-z](?=[a-z]*(?:[:,;]? |$))/, (letter) => letter.toUpperCase());

/** Returns the text of a problem without its end for terminals: the command that shows the details, and the role. @param {string} text */
export const withoutCommand = (text) => text.replace(/ \(role \S+\)$/, '').replace(/\. `tepui [^`]*` (?:says|shows|has|lists) [a-z ]*$/, '');

/** Returns an explanation of the master with the units and terms of the console. Commands in it stay the same. @param {string} text */
export const inOwnTerms = (text) => text.replace(/(\d|free) cpu(s?)\b(?!:)/g, '$1 CPU$2').replace(/(\d) ([MG])B\b/g, '$1 $2iB')
  .replace(/\b([Aa])n agent\b/g, '$1 machine').replace(/(?<!tepui |[-_@=])\bagent(s?)\b/g, 'machine$1');
