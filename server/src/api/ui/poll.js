// Repeats work while somebody can see its result.

import { notice, show } from './dom.js';
import { sentence } from './format.js';

/** After slow work the pause is this many times as long as the work, so a busy node is asked less often. */
const PAUSE_PER_WORK = 4;
const PAUSE_MAX_MS = 10_000;

/**
 * Calls `work` now, and again after each pause, until `signal` aborts. A hidden tab does nothing. A failure is shown in the element
 * `errors`. Returns a function that ends the pause.
 */
export function poll({ signal, everyMs, errors }, work) {
  let [isDue, endPause] = [false, () => {}];
  const again = () => {
    isDue = true;
    endPause();
  };
  document.addEventListener('visibilitychange', again, { signal });
  (async () => {
    while (!signal?.aborted) {
      const began = performance.now();
      isDue = false;
      const error = document.hidden ? null : await reporting(errors, work);
      const pauseMs = Math.max(error?.isDenied ? PAUSE_MAX_MS : everyMs, Math.min(PAUSE_MAX_MS, PAUSE_PER_WORK * (performance.now() - began)));
      if (!isDue) await new Promise(resolve => setTimeout((endPause = resolve), pauseMs));
    }
  })();
  return again;
}

/** Returns the error, if there is one. */
async function reporting(errors, work) {
  try {
    await work();
    if (errors) show(errors);
  } catch (error) {
    // The banner at the top of the page says that the node is gone.
    if (errors) show(errors, error.kind !== 'no-answer' && failure(error));
    return error;
  }
}

/** That a user may not do everything is no alarm. */
export const failure = error =>
  (error.isDenied ? notice('info', 'This is not open to you. A user with the role root can change that.') : notice('bad', sentence(error.message)));
