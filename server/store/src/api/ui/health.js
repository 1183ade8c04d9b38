// The latest response of /cluster/health, which the page header shows in every view.

import { request } from './api.js';
import { badge, h, show } from './dom.js';
import { sentence, time } from './format.js';
import { poll } from './poll.js';

export const VERDICTS = {
  healthy: { tone: 'good', word: 'Healthy' },
  degraded: { tone: 'warn', word: 'Degraded' },
  'at-risk': { tone: 'risk', word: 'At risk' },
  down: { tone: 'bad', word: 'Down' },
};

const changes = new EventTarget();
let [health, lastContact] = [null, null];

/** Calls `listener` with the current health, if known, and with each update. */
export function onHealth(signal, listener) {
  changes.addEventListener('change', () => listener(health), { signal });
  if (health) listener(health);
}

/** The read consistency: without a quorum only stale reads work. */
export const consistency = () => (health?.leader === null ? 'stale' : null);

/** The page of another member. A member may announce any text as its URL. */
export const pageOf = ({ api_url }) => (/^https?:\/\//.test(api_url ?? '') ? `${api_url.replace(/\/$/, '')}/ui` : null);

/** Returns a function that polls immediately. */
export function followHealth() {
  return poll({ everyMs: 2000 }, async () => {
    try {
      health = await (await request('cluster/health')).json();
    } catch (error) {
      return error.kind === 'unauthenticated' || showGone(error);
    }
    lastContact = Date.now();
    showState(VERDICTS[health.verdict]);
    show(document.getElementById('gone'));
    changes.dispatchEvent(new Event('change'));
  });
}

function showState({ tone, word }) {
  show(document.getElementById('state'), h('span.muted', health?.node), badge(tone, word));
  document.title = [word, health?.node, 'Quorate'].filter(Boolean).join(' · ');
  document.body.classList.toggle('gone', tone === 'none');
}

function showGone(error) {
  const name = health?.node ?? 'The node';
  const others = (health?.members ?? []).filter(member => member.name !== name && pageOf(member));
  const isSilent = error.kind === 'no-response' || !error.kind;
  showState({ tone: 'none', word: 'No response' });
  show(document.getElementById('gone'), h('p',
    h('strong', isSilent ? `${name} does not respond. ` : `${name} cannot serve this page. ${sentence(error.message)} `),
    lastContact && `What you see is from ${time(lastContact)}. `,
    'This page keeps trying.',
    others.length > 0 && [' Or try ', others.map((member, at) => [at > 0 && ' or ', h('a', { href: pageOf(member) }, member.name)]), '.']));
}
