// @ts-check
/** @file Formats numbers, times and JSON, and builds the JSON of a call. Pure. */

/** Escapes control characters, and those that reorder text. @param {string} text */
export const visible = (text) => text.replace(
  /[\0-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g,
  (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
);

/** @param {number} value */
export const whole = (value) => Math.round(value).toLocaleString('en');

/** Formats a number with at least two significant digits. @param {number} value */
export const amount = (value) => (value >= 10 ? whole(value) : String(Number(value.toPrecision(2))));

/** @param {number} value */
export function bytes(value) {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${amount(value / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB'][power]}`;
}

/** @type {[number, string][]} */
const UNITS = [[172_800_000, 'd'], [7_200_000, 'h'], [120_000, 'min'], [1000, 's']];
/** @type {Record<string, number>} */
const UNIT_MS = { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000, ms: 1 };

/** @param {number} ms */
export function duration(ms) {
  const unit = UNITS.find(([from]) => ms >= from)?.[1] ?? 'ms';
  return `${amount(ms / UNIT_MS[unit])} ${unit}`;
}

/** @param {number} ms */
export const clock = (ms) => new Date(ms).toLocaleTimeString('en-GB');

/** Returns the smallest of 1, 2, 4, 10, 20, 40 and so on that is at least `value`. @param {number} value */
export function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return power * ([1, 2, 4].find((factor) => factor * power >= value) ?? 10);
}

/** Splits JSON into indented lines. It is not parsed, because that would round large integers. @param {string} json */
export function indented(json) {
  let depth = 0;
  const line = (/** @type {number} */ change) => `\n${'  '.repeat((depth += change))}`;
  return json.trim().replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\[\]|\{\}|[[\]{},:]/g, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    if (token === ',') return token + line(0);
    return token === ':' ? ': ' : token;
  }).split('\n');
}

/** Returns for each line whether it is new or has changed. @param {string[]} before @param {string[]} lines */
export function changedLines(before, lines) {
  const bare = (/** @type {string} */ line) => line.replace(/,$/, '');
  /** @type {Map<string, number>} */
  const left = new Map();
  for (const line of before.map(bare)) left.set(line, (left.get(line) ?? 0) + 1);
  return lines.map(bare).map((line) => {
    const count = left.get(line) ?? 0;
    left.set(line, count - 1);
    return count <= 0;
  });
}

/** @typedef {{name: string, input: 'text' | 'number' | 'boolean' | 'json'}} Argument */

/**
 * Returns the body of a call. Empty inputs are left out. Numbers keep their digits.
 * @param {Argument[]} all @param {(name: string) => string} typed
 * @throws If an input is not valid JSON.
 */
export function callBody(all, typed) {
  const fields = all.filter(({ name }) => typed(name)).map(({ name, input }) => {
    const json = input === 'text' ? JSON.stringify(typed(name)) : typed(name);
    try {
      JSON.parse(json);
    } catch {
      throw new Error(input === 'number' ? `${name} must be a number.` : `${name} must be JSON, with texts in quotes.`);
    }
    return `${JSON.stringify(name)}: ${json}`;
  });
  return `{${fields.join(', ')}}`;
}
