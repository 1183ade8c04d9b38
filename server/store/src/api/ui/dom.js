// Builds and updates elements. Data becomes text nodes and values of attributes, and is never parsed as HTML.

const SVG_TAGS = new Set(['svg', 'path', 'line', 'text']);
const HANDLERS = ['onclick'];

/** `h('td.number', {title}, 'text', child)`. Attributes are optional. Null or false children are skipped. */
export function h(name, ...children) {
  const [tag, ...classes] = name.split('.');
  const element = SVG_TAGS.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  if (classes.length) element.classList.add(...classes);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [key, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element[key] = value;
    else if (key === 'depth') element.style.setProperty('--depth', value);
    else if (value != null && value !== false) element.setAttribute(key, value === true ? '' : value);
  }
  element.append(...nodes(children));
  return element;
}

function nodes(children) {
  const present = children.flat(Infinity).filter(child => child != null && child !== false);
  return present.map(child => (child instanceof Node ? child : document.createTextNode(child)));
}

/** Patches `parent` to show these children, so the focus and selection survive. Rows may have a `data-id`. */
export function show(parent, ...children) {
  const fresh = nodes(children);
  const id = node => node.dataset?.id;
  const ids = new Set(fresh.map(id));
  for (const old of [...parent.childNodes]) if (id(old) !== undefined && !ids.has(id(old))) old.remove();
  fresh.forEach((node, index) => {
    const old = parent.childNodes[index];
    if (old?.nodeName === node.nodeName && id(old) === id(node)) update(old, node);
    else if (old && id(old) === undefined && id(node) === undefined) old.replaceWith(node);
    else parent.insertBefore(node, old ?? null);
  });
  while (parent.childNodes.length > fresh.length) parent.lastChild.remove();
}

function update(old, fresh) {
  if (old instanceof Text) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) === value) continue;
    // The Content-Security-Policy forbids the attribute, and allows the property.
    if (name === 'style') old.style.cssText = value;
    else old.setAttribute(name, value);
  }
  for (const name of HANDLERS) old[name] = fresh[name];
  show(old, [...fresh.childNodes]);
}

/** A table of rows `{id, cells}`. A `#` heading marks a numeric column. Narrow screens show rows as blocks. */
export function table(headings, rows, ifEmpty) {
  if (!rows.length) return h('p.empty', ifEmpty);
  const title = column => headings[column].replace(/^#/, '');
  const kind = column => (headings[column].startsWith('#') ? '.number' : '');
  const cell = (content, column) => h(`td${kind(column)}`, { 'data-label': title(column) }, h('div', content));
  return h('table',
    h('thead', h('tr', headings.map((_, column) => h(`th${kind(column)}`, { scope: 'col' }, title(column))))),
    h('tbody', rows.map(row => h('tr', { 'data-id': row.id }, row.cells.map(cell)))));
}

export const card = (title, ...children) => h('section.card', h('h2', title), children);

/** `tone` is good, warn, bad or info. */
export const notice = (tone, ...children) => h(`div.notice.${tone}`, children);

export const badge = (tone, text) => h(`span.badge.${tone}`, text);

export const button = (text, onclick, attributes = {}) => h('button', { type: 'button', onclick, ...attributes }, text);

export const field = (label, input) => h('label', h('span', label), input);

/** An input for keys, without spell check, capitalization or completion. */
export const keyInput = attributes =>
  h('input.mono', { type: 'text', spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off', ...attributes });

/** A form that calls `act` instead of navigating. */
export function form(name, act, ...children) {
  const onsubmit = event => {
    event.preventDefault();
    act();
  };
  return h(name, { onsubmit }, children);
}

/** Asks for confirmation of a destructive action. Resolves to whether the user confirms. */
export function confirmed(question, consequence, verb) {
  const dialog = h('dialog', { 'aria-label': question }, h('h2', question), h('p', consequence),
    h('div.actions',
      button('Cancel', () => dialog.close(), { autofocus: true }),
      button(verb, () => dialog.close('yes'), { id: 'confirm', class: 'danger' })));
  document.body.append(dialog);
  dialog.showModal();
  return new Promise(resolve => {
    dialog.onclose = () => {
      dialog.remove();
      resolve(dialog.returnValue === 'yes');
    };
  });
}
