// @ts-check
/** @file A line plot over time. */
import { h } from './elements.js';
import { ceiling, clock } from './format.js';

/**
 * @param {string} title @param {{hue: number, values: (number | null)[]}[]} lines `null` leaves a gap.
 * @param {[number, number]} times Those of the first and the last value. @param {(value: number) => string} label
 */
export function plot(title, lines, times, label) {
  const largest = Math.max(0, ...lines.flatMap(({ values }) => values.map((value) => value ?? 0)));
  const top = ceiling(largest);
  const path = (/** @type {(number | null)[]} */ values) => values.map((value, i) => {
    if (value === null) return '';
    const point = `${((100 * i) / Math.max(1, values.length - 1)).toFixed(2)},${(100 - (100 * value) / top).toFixed(2)}`;
    // A single value is a dot: a line of length 0 with round ends.
    return (values[i - 1] ?? null) === null ? `M${point}h0` : `L${point}`;
  }).join('');
  const described = `${title}: at most ${label(largest)}`;
  return h('section.card', {}, h('h3', {}, title), h('div.plot', {},
    h('div.values', {}, [top, top / 2].map((value) => h('span', {}, label(value))), h('span', {}, '0')),
    h('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none', role: 'img', 'aria-label': described },
      [0, 50, 100].map((y) => h('line', { x1: 0, x2: 100, y1: y, y2: y })),
      lines.toReversed().map(({ hue, values }) => h(`path.hue${hue}`, { d: path(values) }))),
    h('div.times', {}, times.map((at) => h('span', {}, clock(at))))));
}
