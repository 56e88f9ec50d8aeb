// @ts-check
/** @file The first view: what is wrong, the entities and the store, and calls, failures and latency by method. */
import { Activity, KEPT_MS, total } from './activity.js';
import { address, facts, failure, h, quiet, table } from './elements.js';
import { amount, bytes, duration, whole } from './format.js';
import { plot } from './plot.js';
import { follow, ofHost, read } from './server.js';

/** @typedef {import('./server.js').Program} Program */
/** @typedef {import('./activity.js').Series} Series */

const PAUSE_MS = 2000;
/** Maximum number of lines in a plot, which is the number of colors. */
const LINES = 8;
/** Minimum and maximum number of points of a line. */
const POINTS = [15, 90];
/** Time by which the samples of a host may be behind the others, before the plots continue without them. */
const BEHIND_MS = 6000;

const activity = new Activity();
/** Colors of the methods. They stay the same while the order of the methods changes. @type {Map<string, number>} */
const hues = new Map();

/** Shows commands in a text as code. @param {string} text */
const withCode = (text) => text.split('`').map((part, i) => (i % 2 ? h('code', {}, part) : part));

/** @param {Program} program */
export function reasons({ role, summary, report }) {
  const unreported = 'The scheduler of services does not report this program: see `tepui status`.';
  const texts = (summary ?? report)?.reasons ?? (role ? [unreported] : []);
  const look = (summary ?? report)?.health === 'down' ? '.down' : '';
  return texts.length > 0 && h(`section.card.reasons${look}`, {}, texts.map((text) => h('p', {}, withCode(text))));
}

/** @param {import('./server.js').Instances | null | undefined} instances */
const ready = (instances) => instances && [instances.ready, h('span.quiet', {}, ` of ${instances.wanted} ready`)];

/** @param {Program} program */
async function figures({ summary, may_read }) {
  const [census, waiting] = await Promise.all([
    read('store/census').catch((error) => error),
    may_read ? read('store/waiting').catch(() => null) : null,
  ]);
  const { kinds, usage } = census ?? {};
  const failed = waiting?.rows.filter((/** @type {any} */ row) => row.error !== null).length;
  const work = waiting && `${whole(failed)} failed, ${whole(waiting.rows.length - failed)} late`;
  return [facts([
    ['Entities', census ? kinds && whole(Object.values(kinds).reduce((a, b) => a + b, 0)) : 'counting…'],
    ['Store', usage && [bytes(usage.bytes), usage.limit && h('span.quiet', {}, ` of ${bytes(usage.limit)}`)]],
    ['Idempotency keys', usage?.reply_bytes ? `about ${bytes(usage.reply_bytes)}` : null],
    ['Hosts', ready(summary?.hosts)],
    ['Replicas', summary?.has_database ? 'none: PostgreSQL' : ready(summary?.replicas)],
    ['Waiting work', waiting && h(failed ? 'a.error' : 'a', { href: address('waiting') },
      waiting.has_more && 'at least ', waiting.rows.length ? work : 'none')],
  ]), census instanceof Error && failure(census)];
}

async function kindsTable() {
  const [census, known] = await Promise.all([read('store/census'), read('entities/kinds').catch(() => null)]);
  /** @type {Map<string, import('./server.js').Kinds[string]>} */
  const kinds = new Map(Object.entries(known ?? {}));
  const counts = new Map(Object.entries(census?.kinds ?? {}));
  const methods = (/** @type {string} */ kind) => kinds.get(kind)?.methods.filter((method) => method.is_public)
    .map(({ name }) => name).join(', ') ?? (known && 'this version does not have the kind');
  return table(['Kind', '#Entities', 'Public methods'], [...new Set([...kinds.keys(), ...counts.keys()])].sort().map((kind) => [
    h('a', { href: address('entities', { kind }) }, kind), census ? whole(counts.get(kind) ?? 0) : '…', methods(kind),
  ]));
}

/** Reads the new samples of all hosts. Returns the time up to which they are complete. @param {Program} program */
async function readSamples({ hosts }) {
  const answers = await Promise.allSettled(hosts.map(async (host) => {
    const { step_ms, samples } = await read(ofHost(host, 'activity'), { after: String(activity.latest(host.address)) });
    activity.add(host.address, samples);
    return { step_ms, latest: activity.latest(host.address) };
  }));
  const good = answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []));
  const [refusal] = answers.flatMap((answer) => (answer.status === 'rejected' ? [answer.reason] : []));
  if (!good.length) throw refusal ?? new Error('No host is running.');
  const newest = Math.max(...good.map(({ latest }) => latest));
  const endMs = Math.min(...good.map(({ latest }) => latest).filter((at) => at >= newest - BEHIND_MS));
  return { endMs, stepMs: good[0].step_ms, silent: hosts.length - good.length };
}

/** Gives each of these methods a color of its own. @param {string[]} names */
function assignHues(names) {
  for (const name of hues.keys()) if (!names.includes(name)) hues.delete(name);
  for (const name of names.filter((name) => !hues.has(name))) {
    hues.set(name, [...Array(LINES).keys()].find((hue) => ![...hues.values()].includes(hue)) ?? 0);
  }
}

/** @param {Program} program @param {string | null} only The method to plot. `null`: those with the most failures, then calls. */
async function methodsSection(program, only) {
  const [{ endMs, stepMs, silent }, kinds] = await Promise.all([readSamples(program), read('entities/kinds')]);
  const steps = Math.max(POINTS[0], Math.min(KEPT_MS, endMs - activity.oldest() + stepMs) / stepMs);
  const intervalMs = stepMs * Math.ceil(steps / POINTS[1]);
  const count = Math.ceil((steps * stepMs) / intervalMs);
  const all = endMs ? activity.series(endMs, intervalMs, count) : [];
  if (!all.length) return quiet('No method has been called in the last 15 minutes.');
  const nameOf = (/** @type {Series} */ { kind, message }) =>
    `${kind}.${kinds[kind]?.methods.find((/** @type {any} */ one) => one.message === message)?.name ?? message}`;
  const failsFirst = all.toSorted((a, b) => total(b, 'failures') - total(a, 'failures'));
  const plotted = failsFirst.filter((one) => only === null || nameOf(one) === only).slice(0, LINES);
  assignHues(plotted.map(nameOf));
  const reported = activity.reported(program.hosts.map((host) => host.address), endMs, intervalMs, count);
  const lines = (/** @type {(point: import('./activity.js').Point) => number | null} */ value) =>
    plotted.map((one) => ({ hue: hues.get(nameOf(one)) ?? 0, values: one.points.map((point, i) => (reported[i] ? value(point) : null)) }));
  const rate = (/** @type {number} */ calls) => (1000 * calls) / intervalMs;
  /** @type {[number, number]} */
  const times = [endMs - (count - 1) * intervalMs, endMs];
  const row = (/** @type {Series} */ one) => {
    const [name, last, failures] = [nameOf(one), one.points.findLast(({ p99 }) => p99 !== null), total(one, 'failures')];
    return [
      [h(hues.has(name) ? `span.swatch.hue${hues.get(name)}` : 'span.swatch'), h('a', { href: address('', { method: name }) }, name)],
      amount(rate(one.points[count - 1].calls)), whole(total(one, 'calls')), h(failures ? 'span.error' : 'span', {}, whole(failures)),
      last && duration(last.median ?? 0), last && duration(last.p99 ?? 0),
    ];
  };
  return [
    only !== null && h('p', {}, `Only ${only} is plotted. `, h('a', { href: address('') }, 'Plot all methods')),
    only === null && all.length > LINES && quiet(`${LINES} of ${all.length} methods are plotted. Choose another one in the table.`),
    silent > 0 && h('p.error', {}, `These figures lack the latest calls of ${silent} of ${program.hosts.length} hosts, which do not answer.`),
    h('div.columns.plots', {},
      plot('Calls per second', lines(({ calls }) => rate(calls)), times, amount),
      plot('Failures per second', lines(({ failures }) => rate(failures)), times, amount),
      plot('Latency, 99th percentile', lines(({ p99 }) => p99), times, duration)),
    table(['Method', '#Per second', '#Calls', '#Failures', '#Median', '#99th percentile'],
      all.toSorted((a, b) => nameOf(a).localeCompare(nameOf(b))).map(row)),
    quiet('Calls include posts, and are counted over the time of the plots. Latency is the time until the change is stored, ',
      'over the minute before each point, on the slowest host. Each host keeps its own figures, so the plots only have the times that all present hosts report.'),
  ];
}

/** @param {import('./server.js').Visit} visit */
export function overview({ program, query, signal }) {
  const [trouble, numbers, methods, kinds] = Array.from({ length: 4 }, () => h('div'));
  follow(trouble, signal, PAUSE_MS / 2, async () => reasons(program()));
  follow(numbers, signal, PAUSE_MS, () => figures(program()));
  follow(methods, signal, PAUSE_MS, () => methodsSection(program(), query.get('method')));
  follow(kinds, signal, PAUSE_MS, kindsTable);
  return [trouble, numbers, h('h2', {}, 'Methods'), methods, h('h2', {}, 'Kinds'), kinds];
}
