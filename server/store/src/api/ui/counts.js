// The number of keys in each folder of the tree. Only folders on the screen are counted, and only up to a limit.

import { count } from './format.js';
import { poll } from './poll.js';
import { readPage } from './scan.js';

const KEYS_MAX = 10_000;
/** Long keys reach this limit first. */
const SIZE_MAX = 4 << 20;
/** After a change of the store, a count is kept for this long, and for longer if it took more work. */
const [KEEP_MS, KEEP_MS_PER_KEY] = [3000, 6];
const FOLDERS_MAX = 2000;

export class FolderCounts {
  /** For each folder, `{keys, hasMore, revision, keptUntil}`. `keys` is null if the user may not read them all. */
  #known = new Map();

  /** `visible()` returns `{revision, folders}`. `onChange` is called after each count. */
  constructor(signal, visible, onChange) {
    this.countNow = poll({ signal, everyMs: 1000 }, async () => {
      const { revision, folders } = visible();
      if (this.#known.size > FOLDERS_MAX) this.#known.clear();
      const keptUntil = folder => this.#known.get(folder)?.keptUntil ?? 0;
      const isDue = folder => this.#known.get(folder)?.revision !== revision && keptUntil(folder) <= Date.now();
      // A round reads about as much as one large folder, and `poll` pauses in proportion to the time that it took.
      let keysLeft = KEYS_MAX;
      for (const folder of folders.filter(isDue).sort((one, other) => keptUntil(one) - keptUntil(other))) {
        const found = await countKeys(folder, signal);
        this.#known.set(folder, { ...found, revision, keptUntil: Date.now() + KEEP_MS + KEEP_MS_PER_KEY * found.keys });
        onChange();
        keysLeft -= found.hasMore ? KEYS_MAX : found.keys;
        if (keysLeft <= 0) break;
      }
    });
  }

  /** Such as "12" or "10,000+". Null if unknown. */
  text(folder) {
    const { keys, hasMore } = this.#known.get(folder) ?? {};
    return keys == null ? null : count(keys) + (hasMore ? '+' : '');
  }
}

async function countKeys(prefix, signal) {
  let [keys, size, after] = [0, 0, null];
  try {
    do {
      const page = await readPage(prefix, after, { signal });
      [keys, size, after] = [keys + page.items.length, size + page.size, page.next];
    } while (after && keys < KEYS_MAX && size < SIZE_MAX);
  } catch (error) {
    if (error.isDenied) return { keys: null };
    throw error;
  }
  return { keys, hasMore: Boolean(after) };
}
