// Polls while the page is visible.

import { notice, show } from './dom.js';
import { sentence } from './format.js';

/** After slow work, the pause is this multiple of its duration, so a busy node is polled less often. */
const PAUSE_PER_WORK = 4;
const PAUSE_MAX_MS = 10_000;

/**
 * Calls `work` now and after each pause, until `signal` aborts. A hidden tab is idle. A failure is shown in the element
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
    // The banner at the top of the page already reports an unreachable node.
    if (errors) show(errors, error.kind !== 'no-response' && failure(error));
    return error;
  }
}

/** A missing permission is shown as information, not as an error. */
export const failure = error =>
  (error.isDenied ? notice('info', 'You lack permission for this. A user with the role root can grant it.') : notice('bad', sentence(error.message)));
