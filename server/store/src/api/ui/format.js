// Human-readable numbers and times. An unknown value is a dash.

const known = format => value => (value == null || Number.isNaN(value) ? '–' : format(value));
const rounded = value => value.toLocaleString('en', value < 100 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 0 });

export const count = known(value => value.toLocaleString('en'));

export const rate = known(value => value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 1 : 0 }));

export const plural = (number, word) => `${count(number)} ${word}${number === 1 ? '' : 's'}`;

export const bytes = known(value => {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, Math.abs(value))) / 10));
  return `${value < 0 ? '−' : ''}${rounded(Math.abs(value) / 1024 ** power)} ${units[power]}`;
});

export const millis = known(ms => (ms < 1000 ? `${rounded(ms)} ms` : `${rounded(ms / 1000)} s`));

export const seconds = known(value => {
  const [size, unit] = [[86400, 'days'], [3600, 'h'], [60, 'min']].find(([size]) => value >= 2 * size) ?? [1, 's'];
  return `${count(Math.floor(value / size))} ${unit}`;
});

/** In the browser's time zone; with the date unless it is today. */
export const time = known(value => {
  const date = new Date(value);
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? date.toLocaleTimeString('sv') : date.toLocaleString('sv');
});

/** Capitalizes and punctuates a server message. A leading name such as `n1` is unchanged. */
export function sentence(text) {
  const [first] = text.split(/[ ,:]/);
  const begun = /^[a-z]+$/.test(first) && first !== 'quorate' ? text[0].toUpperCase() + text.slice(1) : text;
  return /[.?!]$/.test(begun) ? begun : `${begun}.`;
}
