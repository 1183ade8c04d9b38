// The Users view: users, their roles, and the permissions of each role. A user without the role root sees their own.

import { get } from './api.js';
import { badge, card, h, keyInput, notice, show, table } from './dom.js';
import { count } from './format.js';
import { decode, label } from './key.js';
import { poll } from './poll.js';
import { isRoot } from './session.js';

const ROWS_MAX = 100;
const ITEMS_MAX = 20;
const ACCESS = { read: ['none', 'read'], write: ['warn', 'write'], readwrite: ['info', 'read and write'] };

export function users(main, signal) {
  const [errors, state, lists] = [h('div'), h('div', { id: 'auth-state' }), h('div.stack')];
  let known = null;
  const draw = () => known && show(lists, cards(known, filter.value.toLowerCase()));
  const filter = keyInput({ id: 'filter', placeholder: 'Filter by user or role…', 'aria-label': 'Filter' });
  filter.oninput = draw;
  main.append(errors, state, h('div.bar', filter), lists,
    h('p.muted', 'To make changes, use ', h('code', 'quorate user'), ' and ', h('code', 'quorate role'), '.'));
  poll({ signal, everyMs: 5000, errors }, async () => {
    const [{ enabled }, found] = await Promise.all([get('auth'), isRoot() ? readAll() : readOwn()]);
    known = found;
    show(state,
      !enabled && notice('warn', h('strong', 'Authentication is disabled. '),
        'Every client has full access until you run ', h('code', 'quorate auth enable'), '.'),
      !isRoot() && notice('info', 'These are your own roles. A user with the role root sees all users and roles.'));
    draw();
  });
}

async function readAll() {
  const [{ users }, { roles }] = await Promise.all([get('auth/users'), get('auth/roles')]);
  return { users, roles };
}

async function readOwn() {
  const me = await get('auth/me');
  return { users: [me], roles: await Promise.all(me.roles.map(role => get(`auth/roles/${encodeURIComponent(role)}`))) };
}

function cards({ users, roles }, wanted) {
  const grants = users.flatMap(({ name, roles }) => roles.map(role => ({ role, name })));
  const holders = Map.groupBy(grants, ({ role }) => role);
  const holdersOf = role => (holders.get(role.name) ?? []).map(({ name }) => name);
  const matches = names => names.some(name => name.toLowerCase().includes(wanted));
  const list = (id, headings, all, cells) => h('div', { id },
    table(headings,
      all.slice(0, ROWS_MAX).map(one => ({ id: one.name, cells: [h('strong', one.name), ...cells(one)] })),
      wanted ? 'Nothing matches the filter.' : `There are no ${id}.`),
    all.length > ROWS_MAX && h('p.muted', `Use the filter to find the other ${count(all.length - ROWS_MAX)}.`));
  const names = all =>
    (all.length ? some(all, (name, index) => (index ? `, ${name}` : name)) : h('span.muted', 'none'));
  return [
    card('Users', list('users', ['User', 'Roles', 'Authenticates with'],
      users.filter(user => matches([user.name, ...user.roles])),
      user => [names(user.roles), user.has_password ? 'password or client certificate' : 'client certificate only'])),
    card('Roles', list('roles', ['Role', 'Permissions', 'Users'],
      roles.filter(role => matches([role.name, ...holdersOf(role)])),
      role => [permissions(role), names(holdersOf(role))])),
  ];
}

const some = (all, format) => [
  all.slice(0, ITEMS_MAX).map(format),
  all.length > ITEMS_MAX && h('span.muted', ` and ${count(all.length - ITEMS_MAX)} more`),
];

function permissions({ name, permissions }) {
  if (name === 'root') return [badge('risk', 'full access'), ' all keys, and administration'];
  if (!permissions.length) return h('span.muted', 'none');
  return some(permissions, one => h('div.permission', badge(...ACCESS[one.access]), ' ', keys(one)));
}

function keys({ key, prefix, from, to }) {
  const name = encoded => h('code', label(decode(encoded)));
  if (key != null) return ['the key ', name(key)];
  if (prefix != null) return prefix ? ['keys that begin with ', name(prefix)] : 'all keys';
  return ['keys from ', name(from), to ? [' to before ', name(to)] : ' on'];
}
