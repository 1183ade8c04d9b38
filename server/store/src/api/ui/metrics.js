// Reads the text format of Prometheus, and computes what happened between two scrapes.

/** `{at, series}`: for each name, a list of `{labels, value}`. `labels` is the text between the braces. */
export function parse(text, at) {
  const series = new Map();
  for (const [, name, labels = '', value] of text.matchAll(/^((?:quorate|grpc|process)_\w+)(?:\{(.*)\})? (\S+)$/gm)) {
    if (!series.has(name)) series.set(name, []);
    series.get(name).push({ labels, value: Number(value) });
  }
  return { at, series };
}

/** The interval between two scrapes. A `labels` pattern selects the matching series. NaN means unknown. */
export class Interval {
  constructor(before, after) {
    [this.before, this.after] = [before, after];
  }

  gauge(name) {
    return this.after.series.has(name) ? sum(this.after, name) : NaN;
  }

  /** A counter's increase per second. Counters reset when the node restarts. */
  rate(name, labels) {
    const grown = sum(this.after, name, labels) - sum(this.before, name, labels);
    return grown < 0 ? NaN : grown / ((this.after.at - this.before.at) / 1000);
  }

  /** In milliseconds, over histograms `[name, labels]` with equal buckets. Interpolates as Prometheus does. */
  quantile(share, ...histograms) {
    const counts = new Map();
    for (const [name, pattern] of histograms) {
      for (const [scrape, sign] of [[this.after, 1], [this.before, -1]]) {
        for (const { labels, value } of matching(scrape, `${name}_bucket`, pattern)) {
          const bound = Number(labels.match(/\ble="([^"]+)"/)[1].replace('+Inf', 'Infinity'));
          counts.set(bound, (counts.get(bound) ?? 0) + sign * value);
        }
      }
    }
    const rank = share * counts.get(Infinity);
    if (!(rank > 0)) return NaN;
    let [lower, below] = [0, 0];
    for (const [upper, upTo] of [...counts].sort(([one], [other]) => one - other)) {
      if (upTo >= rank) return 1000 * (upper === Infinity ? lower : lower + ((upper - lower) * (rank - below)) / (upTo - below));
      [lower, below] = [upper, upTo];
    }
    return NaN;
  }
}

const matching = (scrape, name, pattern) => (scrape.series.get(name) ?? []).filter(({ labels }) => pattern?.test(labels) ?? true);

const sum = (scrape, name, pattern) => matching(scrape, name, pattern).reduce((total, { value }) => total + value, 0);
