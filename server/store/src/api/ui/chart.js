// A line chart in SVG. It stretches with its card, so its labels are HTML.

import { h } from './dom.js';
import { bytes, time } from './format.js';

const [WIDTH, HEIGHT] = [1000, 100];
/** Points that are farther apart are not joined. */
const GAP_MS = 15_000;
/** The style sheet has this many. */
const COLOURS = 7;

/** A line is `{name, points}`, and a point `{at, value}`. The legend has the values at `markedAt`, or now. */
export function chart({ title, format, lines, from, to, markedAt }) {
  const values = lines.flatMap(({ points }) => points.map(({ value }) => value ?? 0));
  const top = ceiling(Math.max(0, ...values), format === bytes);
  const x = at => (((at - from) / (to - from)) * WIDTH).toFixed(1);
  const y = value => (HEIGHT - (value / top) * HEIGHT).toFixed(1);
  const path = points => points.map(({ at, value }, place) => {
    if (value == null) return '';
    const before = points[place - 1];
    const joins = before?.value != null && at - before.at < GAP_MS;
    // A zero-length line is drawn as a dot.
    return `${joins ? 'L' : 'M'}${x(at)} ${y(value)}h0`;
  }).join('');
  const distance = ({ at }) => Math.abs(at - (markedAt ?? to));
  const shown = points =>
    points.filter(point => distance(point) < GAP_MS).sort((one, other) => distance(one) - distance(other))[0];
  const colour = index => `series-${index % COLOURS}`;
  return h('section.card.chart', { 'data-id': title },
    h('h2', title),
    h('div.legend', lines.map(({ name, points }, index) =>
      h('span', h(`span.dot.${colour(index)}`), `${name} `, h('strong', format(shown(points)?.value))))),
    h('div.plot',
      h('div.scale', [top, top / 2, 0].map(value => h('span', format(value)))),
      h('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': title },
        [0, HEIGHT / 2, HEIGHT].map(level => h('line', { x1: 0, x2: WIDTH, y1: level, y2: level })),
        lines.map(({ points }, index) => h(`path.${colour(index)}`, { d: path(points) })),
        markedAt && h('line.mark', { x1: x(markedAt), x2: x(markedAt), y1: 0, y2: HEIGHT })),
      h('div.times', h('span', time(from)), markedAt && h('strong', time(markedAt)), h('span', time(to)))));
}

/** A round number above `value`, whose half is round, too. */
function ceiling(value, isBinary) {
  if (value === 0) return 2;
  if (isBinary) return 2 ** Math.ceil(Math.log2(value));
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [2, 4, 6, 8, 10].find(step => step * power >= value);
}
