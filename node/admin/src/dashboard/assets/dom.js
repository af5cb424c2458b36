// Builds the page: what is wanted is described anew each time, and only what differs is changed. So focus, selections and what
// somebody types stay as they are. Text is only ever set as text.

const SVG = "http://www.w3.org/2000/svg";

/** Describes an element. Children are texts, numbers, elements or lists of them; `null` and `false` are left out. */
export function h(tag, attributes, ...children) {
  const wanted = children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false);
  return { tag, attributes: attributes ?? {}, children: wanted };
}

/** Makes `parent` have these children. Those with a `key` stay the same element when they move. */
export function render(parent, ...children) {
  const wanted = h("", null, children).children;
  let at = parent.firstChild;
  for (const child of wanted) {
    const found = find(at, child);
    const node = found ?? create(parent, child);
    if (node === at) at = at.nextSibling;
    else parent.insertBefore(node, at);
    update(node, child);
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

/** The element from `at` on that becomes `child`: the next one if it is alike, or the one with its key. */
function find(at, child) {
  if (!at || isAlike(at, child)) return at;
  if (child.attributes?.key === undefined) return null;
  let node = at.nextSibling;
  while (node && !isAlike(node, child)) node = node.nextSibling;
  return node;
}

function isAlike(node, child) {
  if (!child.tag) return node.nodeType === Node.TEXT_NODE;
  return node.wanted?.tag === child.tag && node.wanted.attributes.key === child.attributes.key;
}

function create(parent, child) {
  if (!child.tag) return document.createTextNode("");
  const inSvg = child.tag === "svg" || (parent.namespaceURI === SVG && parent.tagName !== "foreignObject");
  return inSvg ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
}

function update(node, child) {
  if (!child.tag) {
    if (node.data !== String(child)) node.data = child;
    return;
  }
  const before = node.wanted?.attributes ?? {};
  node.wanted = child;
  for (const name of Object.keys({ ...before, ...child.attributes })) {
    if (name !== "key" && before[name] !== child.attributes[name]) set(node, name, child.attributes[name]);
  }
  render(node, child.children);
}

/** Functions are handlers, `at` is a place in percent, and a value is given once, because then it belongs to who types. */
function set(node, name, value) {
  if (typeof value === "function" || name.startsWith("on")) node[name] = value;
  else if (name === "at") [node.style.left, node.style.top] = value.split(" ");
  else if (value === undefined || value === null || value === false) node.removeAttribute(name);
  else node.setAttribute(name, value === true ? "" : value);
}
