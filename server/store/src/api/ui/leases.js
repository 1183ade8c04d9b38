// The Leases view: each lease's remaining time and attached keys.

import { get, request } from './api.js';
import { button, card, confirmed, h, notice, show, table } from './dom.js';
import { count, plural, seconds } from './format.js';
import { decode, encode, label, link } from './key.js';
import { failure, poll } from './poll.js';

const PAGE_LEASES = 50;
const KEYS_SHOWN_MAX = 200;

export function leases(main, signal) {
  const [errors, result, chosen, list] = [h('div'), h('div', { role: 'status' }), h('div', { id: 'lease' }), h('div', { id: 'leases' })];
  main.append(errors, result, chosen, card('Leases', list));
  /** Where each page up to this one begins. */
  const trail = [null];
  let chosenId = null;

  const act = async (path, method, done) => {
    await request(path, { method }).then(() => show(result, notice('good', done)), error => show(result, failure(error)));
    readNow();
  };
  const revoke = async id => {
    if (await confirmed(`Revoke the lease ${id}?`, 'Its keys are deleted, and whoever holds a lock with it loses the lock.', 'Revoke')) {
      await act(`leases/${id}`, 'DELETE', `The lease ${id} is revoked.`);
    }
  };
  const actions = ({ id }) => h('span.actions',
    button('Renew', () => act(`leases/${id}/renew`, 'POST', `The lease ${id} is renewed.`), { class: 'renew' }),
    button('Revoke', () => revoke(id), { class: 'danger' }));
  const row = lease => ({
    id: lease.id,
    cells: [h('a.mono', { href: link('leases', lease.id) }, lease.id), seconds(lease.ttl), remaining(lease), actions(lease)],
  });

  const readNow = poll({ signal, everyMs: 1000, errors }, async () => {
    const { leases, next } = await get('leases', { limit: PAGE_LEASES, after: trail.at(-1) });
    show(list,
      table(['Lease', 'Time to live', 'Expires in', '#'], leases.map(row), 'There are no leases. A key that is written with a time to live gets one.'),
      h('div.actions',
        trail.length > 1 && button('Previous', () => readNow(trail.pop())),
        next && button('Next', () => readNow(trail.push(next)))));
    show(chosen, chosenId && (await detail(chosenId)));
  });
  return id => {
    chosenId = id || null;
    readNow();
  };
}

const remaining = ({ ttl, remaining }) => [seconds(remaining), h('progress', { value: remaining, max: ttl, 'aria-label': 'Time left' })];

async function detail(id) {
  const title = ['Lease ', h('span.mono', label(id))];
  try {
    const lease = await get(`leases/${encode(id).replaceAll('/', '%2F')}`);
    const keys = lease.keys.slice(0, KEYS_SHOWN_MAX).map(decode);
    return card(title,
      h('p', `It expires in ${seconds(lease.remaining)} unless it is renewed. It has ${plural(lease.keys.length, 'key')}.`),
      h('ul', keys.map(key => h('li', h('a.mono', { href: link('keys', key) }, label(key)))),
        keys.length < lease.keys.length && h('li.muted', `and ${count(lease.keys.length - keys.length)} more`)));
  } catch (error) {
    if (error.kind === 'lease-not-found') return card(title, h('p', 'It has expired, was revoked, or never existed.'));
    throw error;
  }
}
