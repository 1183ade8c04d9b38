// A line chart in SVG. It stretches with its card, so its labels are HTML.

import { h } from './dom.js';
import { bytes, time } from './format.js';

const [WIDTH, HEIGHT] = [1000, 100];
/** Points that are farther apart are not joined. */
const GAP_MS = 15_000;

/** `points` are `{at, values}`, with one value per name. The legend shows the `marked` point, or else the last. */
export function chart({ title, format, names, points, from, to, marked }) {
  const top = ceiling(Math.max(0, ...points.flatMap(point => point.values).filter(Number.isFinite)), format === bytes);
  const x = at => (((at - from) / (to - from)) * WIDTH).toFixed(1);
  const y = value => (HEIGHT - (value / top) * HEIGHT).toFixed(1);
  const line = index => points.map(({ at, values }, place) => {
    if (!Number.isFinite(values[index])) return '';
    const before = points[place - 1];
    const joins = before && Number.isFinite(before.values[index]) && at - before.at < GAP_MS;
    // A zero-length line is drawn as a dot.
    return `${joins ? 'L' : 'M'}${x(at)} ${y(values[index])}h0`;
  }).join('');
  const shown = marked ?? points.at(-1);
  return h('section.card.chart', { 'data-id': title },
    h('h2', title),
    h('div.legend', names.map((name, index) => h('span', h(`span.dot.series-${index}`), `${name} `, h('strong', format(shown?.values[index]))))),
    h('div.plot',
      h('div.scale', [top, top / 2, 0].map(value => h('span', format(value)))),
      h('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': title },
        [0, HEIGHT / 2, HEIGHT].map(level => h('line', { x1: 0, x2: WIDTH, y1: level, y2: level })),
        names.map((_, index) => h(`path.series-${index}`, { d: line(index) })),
        marked && h('line.mark', { x1: x(marked.at), x2: x(marked.at), y1: 0, y2: HEIGHT })),
      h('div.times', h('span', time(from)), marked && h('strong', time(marked.at)), h('span', time(to)))));
}

/** A round number above `value`, whose half is round, too. */
function ceiling(value, isBinary) {
  if (value === 0) return 2;
  if (isBinary) return 2 ** Math.ceil(Math.log2(value));
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [2, 4, 6, 8, 10].find(step => step * power >= value);
}
