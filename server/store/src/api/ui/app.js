// The page shell: routing, keyboard shortcuts and the theme.

import { activity } from './activity.js';
import { cluster } from './cluster.js';
import { graphs } from './graphs.js';
import { followHealth } from './health.js';
import { decode } from './key.js';
import { keys } from './keys.js';
import { leases } from './leases.js';
import { followSession } from './session.js';
import { users } from './users.js';
import { watch } from './watch.js';

/**
 * A route is `#section/argument`. A view fills an element and runs until its signal aborts. It may return a function
 * that receives each route of its sections.
 */
const VIEWS = { cluster, keys, history: keys, new: keys, watch, leases, graphs, activity, users };

const main = document.getElementById('view');
const tabs = [...document.querySelectorAll('nav a')];
let [current, isOpen] = [null, false];

function route() {
  if (!isOpen) return;
  const [name, ...rest] = location.hash.slice(1).split('/');
  const section = Object.hasOwn(VIEWS, name) ? name : 'cluster';
  const view = VIEWS[section];
  if (current?.view !== view) {
    current?.life.abort();
    main.replaceChildren();
    scrollTo(0, 0);
    for (const tab of tabs) tab.ariaCurrent = tab.hash === `#${view.name}` ? 'page' : null;
    const life = new AbortController();
    current = { view, life, go: view(main, life.signal) };
  }
  current.go?.(decode(rest.join('/')), section);
}

function shortcut(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector('dialog')) return;
  if (event.target.matches('input, textarea, select')) {
    if (event.key === 'Escape') (main.querySelector('[role=treeitem][tabindex="0"]') ?? main).focus();
  } else if (event.key === '/' && document.getElementById('prefix')) {
    event.preventDefault();
    document.getElementById('prefix').focus();
  } else if (tabs[event.key - 1]) {
    location.hash = tabs[event.key - 1].hash;
    main.focus({ preventScroll: true });
  }
}

/** Follows the system theme until the user selects the opposite. */
function offerThemes() {
  const root = document.documentElement.dataset;
  // If the browser forbids storage, the choice lasts until a reload.
  const stored = use => {
    try {
      return use(localStorage);
    } catch {
      return null;
    }
  };
  root.theme = stored(storage => storage.getItem('quorate-theme')) ?? '';
  document.getElementById('theme').onclick = () => {
    const opposite = matchMedia('(prefers-color-scheme: dark)').matches ? 'light' : 'dark';
    root.theme = root.theme === opposite ? '' : opposite;
    stored(storage => storage.setItem('quorate-theme', root.theme));
  };
}

addEventListener('hashchange', route);
addEventListener('keydown', shortcut);
offerThemes();
const askHealth = followHealth();
const close = () => {
  current?.life.abort();
  [current, isOpen] = [null, false];
};
const open = () => {
  close();
  isOpen = true;
  askHealth();
  route();
};
followSession(main, { open, close });
