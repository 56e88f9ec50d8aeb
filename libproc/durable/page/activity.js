// @ts-check
/** @file Combines the samples of all hosts to a series for each method. Pure. */

/**
 * @typedef {{kind: string, message: string, calls: number, failures: number, latency_us: [number, number] | null}} Handled
 * @typedef {{at_ms: number, methods: Handled[]}} Sample
 * @typedef {{calls: number, failures: number, median: number | null, p99: number | null}} Point
 *   Calls and failures in an interval. The latencies are those of the slowest host, in milliseconds.
 * @typedef {{kind: string, message: string, points: Point[]}} Series
 */

/** Time for which samples are kept, as on the hosts. */
export const KEPT_MS = 15 * 60_000;

export class Activity {
  /** Samples by the address of their host. Those of hosts that have ended are kept. @type {Map<string, Sample[]>} */
  #hosts = new Map();

  /** Returns the time of the last sample of a host. 0: it has none. @param {string} host */
  latest(host) {
    return this.#hosts.get(host)?.at(-1)?.at_ms ?? 0;
  }

  /** @param {string} host @param {Sample[]} samples */
  add(host, samples) {
    const latest = this.latest(host);
    this.#hosts.set(host, [...(this.#hosts.get(host) ?? []), ...samples.filter(({ at_ms }) => at_ms > latest)]);
    for (const [address, all] of this.#hosts) {
      const kept = all.filter(({ at_ms }) => at_ms > this.latest(host) - KEPT_MS - 60_000);
      if (kept.length) this.#hosts.set(address, kept);
      else this.#hosts.delete(address);
    }
  }

  /** Returns the time of the oldest sample. */
  oldest() {
    return Math.min(...[...this.#hosts.values()].map(([first]) => first.at_ms));
  }

  /**
   * Returns for each interval of `series` whether all of these hosts have reported it. Before a host has started, the calls
   * of the one that it replaces may be missing.
   * @param {string[]} hosts @param {number} endMs @param {number} intervalMs @param {number} count
   */
  reported(hosts, endMs, intervalMs, count) {
    const ages = hosts.map((host) => new Set(this.#hosts.get(host)?.map(({ at_ms }) => Math.floor((endMs - at_ms) / intervalMs))));
    return Array.from({ length: count }, (_, i) => ages.every((own) => own.has(count - 1 - i)));
  }

  /**
   * Returns the methods that were called in `count` intervals, of which the last ends at `endMs`. Most calls first.
   * @param {number} endMs @param {number} intervalMs @param {number} count @returns {Series[]}
   */
  series(endMs, intervalMs, count) {
    /** @type {Map<string, Series>} */
    const all = new Map();
    const empty = () => Array.from({ length: count }, () => ({ calls: 0, failures: 0, median: null, p99: null }));
    for (const { at_ms, methods } of [...this.#hosts.values()].flat()) {
      const i = count - 1 - Math.floor((endMs - at_ms) / intervalMs);
      for (const { kind, message, calls, failures, latency_us } of i >= 0 && i < count ? methods : []) {
        const series = all.get(`${kind}/${message}`) ?? { kind, message, points: empty() };
        all.set(`${kind}/${message}`, series);
        const point = series.points[i];
        point.calls += calls;
        point.failures += failures;
        if (!latency_us) continue;
        point.median = Math.max(point.median ?? 0, latency_us[0] / 1000);
        point.p99 = Math.max(point.p99 ?? 0, latency_us[1] / 1000);
      }
    }
    return [...all.values()].sort((a, b) => total(b, 'calls') - total(a, 'calls'));
  }
}

/** @param {Series} series @param {'calls' | 'failures'} what */
export const total = ({ points }, what) => points.reduce((sum, point) => sum + point[what], 0);
