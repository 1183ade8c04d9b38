// The session: the login form, the user name in the header, and the keys that the user may read.

import { forgetToken, get, keepToken, hasToken, onUnauthenticated, request } from './api.js';
import { button, field, form, h, keyInput, notice, show } from './dom.js';
import { decode, label, link } from './key.js';
import { failure, poll } from './poll.js';

/** `{name, isRoot, readable}`, or null while authentication is disabled. */
let me = null;
let lastName = null;

/** Whether the user has full access, as everybody does without authentication. */
export const isRoot = () => me?.isRoot ?? true;

/** Where a view of keys begins: the first prefix that the user may read. */
export const firstPrefix = () => (isRoot() ? '' : (me.readable.filter(keys => 'prefix' in keys).map(keys => decode(keys.prefix)).sort()[0] ?? ''));

/** Lists the readable ranges of a user who cannot read all keys. `choose` is called with a prefix. */
export function ownKeys(choose) {
  if (isRoot() || me.readable.some(keys => keys.prefix === '')) return null;
  const text = key => label(decode(key));
  const item = ({ key, prefix, from, to }) => {
    if (prefix != null) return button(`${text(prefix)}…`, () => choose(decode(prefix)), { class: 'mono' });
    if (key != null) return h('a.button.mono', { href: link('keys', decode(key)) }, text(key));
    return h('span.mono', to ? `from ${text(from)} to before ${text(to)}` : `from ${text(from)} on`);
  };
  return h('div.actions', { id: 'own-keys' }, h('span.muted', me.readable.length ? 'You may read' : 'No role of yours may read any key.'), me.readable.map(item));
}

/** Calls `open` whenever the page may be used, and `close` before the login form takes its place in `main`. */
export async function followSession(main, { open, close }) {
  let asking = null;
  const enter = async () => {
    try {
      await identify();
    } catch (error) {
      if (error.kind === 'unauthenticated') return;
      // The views report that the node is unreachable. Until it is back, they offer every action.
      setTimeout(() => asking || me || identify().then(() => me && enter(), () => {}), 5000);
    }
    // One user's data and drafts must not reach the next user.
    if (me && lastName && me.name !== lastName) return location.reload();
    lastName = me?.name ?? lastName;
    asking?.abort();
    asking = null;
    showWho(true);
    open();
  };
  onUnauthenticated(() => {
    if (asking) return;
    [asking, me] = [new AbortController(), null];
    close();
    showWho(false);
    ask(main, asking.signal, enter);
  });
  await enter();
}

async function identify() {
  if (!(await isAuthEnabled())) return (me = null);
  const { name, roles } = await get('auth/me');
  const isRoot = roles.includes('root');
  const read = role => get(`auth/roles/${encodeURIComponent(role)}`).then(({ permissions }) => permissions, () => []);
  const permissions = isRoot ? [] : (await Promise.all(roles.map(read))).flat();
  me = { name, isRoot, readable: permissions.filter(({ access }) => access !== 'write') };
}

const isAuthEnabled = async () => (await (await request('auth', { isOpen: true })).json()).enabled;

function ask(main, signal, enter) {
  const name = keyInput({ id: 'login-name', autocomplete: 'username', required: true, value: lastName });
  const password = h('input', { id: 'login-password', type: 'password', autocomplete: 'current-password', required: true });
  const [result, submit] = [h('div', { role: 'alert' }), h('button.primary', { id: 'login' }, 'Log in')];
  const logIn = async () => {
    submit.disabled = true;
    try {
      const body = JSON.stringify({ name: name.value, password: password.value });
      const response = await request('auth/login', { method: 'POST', body, headers: { 'Content-Type': 'application/json' }, isOpen: true });
      keepToken((await response.json()).token);
      await enter();
    } catch (error) {
      show(result, error.kind === 'unauthenticated' ? notice('bad', 'The name or the password is wrong.') : failure(error));
      password.value = '';
      password.focus();
    }
    submit.disabled = false;
  };
  const isClear = !isSecureContext && notice('warn', 'This page has no TLS: the password is sent unencrypted.');
  main.replaceChildren(form('form.card.login', logIn,
    h('h2', 'Log in'), h('p.muted', lastName ? 'Your session has ended.' : 'This cluster requires authentication.'), isClear,
    field('User', name), field('Password', password), result, submit));
  (lastName ? password : name).focus();
  poll({ signal, everyMs: 5000 }, async () => {
    if (await isAuthEnabled()) return;
    forgetToken();
    await enter();
  });
}

function showWho(isOpen) {
  const logOut = () => {
    forgetToken();
    location.reload();
  };
  document.body.classList.toggle('locked', !isOpen);
  document.querySelector('nav [href="#activity"]').hidden = !isRoot();
  if (!isOpen) document.title = 'Log in · Quorate';
  // No logout without a token: a browser keeps presenting its certificate.
  show(document.getElementById('who'), me && [h('strong', me.name), hasToken() && button('Log out', logOut, { id: 'logout' })]);
}
