// The difference between two values, line by line.

import { h } from './dom.js';
import { plural } from './format.js';
import { identify } from './kubernetes.js';
import { areEqual, lines } from './value.js';

/** Beyond this many pairs of lines, all lines between the common beginning and end count as changed. */
const PAIRS_MAX = 1_000_000;
const CONTEXT_LINES = 3;
const LINES_MAX = 300;
const LINE_LENGTH_MAX = 2000;

/** An element that shows how `before` becomes `after`. Each is bytes, or null if there is no key. */
export function difference(before, after) {
  const all = compare(before ? lines(before) : [], after ? lines(after) : []);
  const isChange = line => line.sign !== ' ';
  if (!all.some(isChange)) {
    const isSame = !before || areEqual(before, after);
    return h('p.muted', isSame ? 'The value is the same.' : 'Only white space differs, or a part that is not shown.');
  }
  const shown = [];
  let at = 0;
  for (let skips = false; at < all.length && shown.length < LINES_MAX; at++) {
    const isNear = all.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1).some(isChange);
    if (isNear) shown.push(row(all[at]));
    else if (!skips) shown.push(h('div.muted', '  ⋯'));
    skips = !isNear;
  }
  const diff = h('div.diff', shown, at < all.length && h('div.muted', `  and ${plural(all.length - at, 'more line')}`));
  const isSecret = [before, after].some(bytes => bytes && identify(bytes)?.kind === 'Secret');
  return isSecret ? h('details', h('summary', 'Show the changes of this Secret'), diff) : diff;
}

function row({ sign, text }) {
  const cut = text.length > LINE_LENGTH_MAX ? `${text.slice(0, LINE_LENGTH_MAX)}…` : text;
  return h({ '+': 'ins', '-': 'del', ' ': 'div' }[sign], `${sign} ${cut}`);
}

function compare(old, fresh) {
  const shorter = Math.min(old.length, fresh.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === fresh[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
  const middle = all => all.slice(head, all.length - tail);
  return [...signed(' ', old.slice(0, head)), ...edits(middle(old), middle(fresh)), ...signed(' ', old.slice(old.length - tail))];
}

const signed = (sign, texts) => texts.map(text => ({ sign, text }));

/** Keeps the longest common subsequence. */
function edits(old, fresh) {
  const found = [];
  let [i, j] = [0, 0];
  if (old.length * fresh.length <= PAIRS_MAX) {
    const width = fresh.length + 1;
    const common = new Uint16Array((old.length + 1) * width);
    const from = (a, b) => common[a * width + b];
    for (let a = old.length - 1; a >= 0; a--) {
      for (let b = fresh.length - 1; b >= 0; b--) {
        common[a * width + b] = old[a] === fresh[b] ? from(a + 1, b + 1) + 1 : Math.max(from(a + 1, b), from(a, b + 1));
      }
    }
    while (i < old.length && j < fresh.length) {
      const sign = old[i] === fresh[j] ? ' ' : from(i + 1, j) >= from(i, j + 1) ? '-' : '+';
      found.push({ sign, text: sign === '+' ? fresh[j] : old[i] });
      if (sign !== '+') i++;
      if (sign !== '-') j++;
    }
  }
  return [...found, ...signed('-', old.slice(i)), ...signed('+', fresh.slice(j))];
}
