// Updates the page in place. Replacing or moving an element would clear the reader's selection, and would keep the
// browser from holding its scroll position when something is added above it.

// The value that each part last showed, since rebuilding the larger parts on every poll would be slow.
const drawn = new Map();
function draw(id, value, make) {
  // Times gain a date at midnight.
  const key = JSON.stringify([value, today()]);
  if (drawn.get(id) === key) return;
  drawn.set(id, key);
  patch(byId(id), [make()].flat());
}

// Nodes are paired by type and by their member or key, and otherwise in order.
const identity = ({ nodeName, dataset }) => `${nodeName} ${dataset?.member ?? dataset?.key ?? ""}`;

// Makes `parent` contain the equivalent of `children`, which are nodes or strings, reusing its current nodes.
function patch(parent, children) {
  const unused = new Map([...parent.childNodes].map((node) => [identity(node), []]));
  for (const node of parent.childNodes) unused.get(identity(node)).push(node);
  const nodes = children.map((child) => {
    const wanted = typeof child === "string" ? new Text(child) : child;
    const current = unused.get(identity(wanted))?.shift();
    if (current && !current.isEqualNode(wanted)) update(current, wanted);
    return current ?? wanted;
  });
  for (const node of [...unused.values()].flat()) node.remove();
  arrange(parent, nodes);
}

function update(current, wanted) {
  if (current instanceof Text) {
    current.data = wanted.data;
    return;
  }
  for (const name of current.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    // The content security policy forbids setting a style as an attribute.
    if (name === "style") current.style.cssText = value;
    else current.setAttribute(name, value);
  }
  patch(current, [...wanted.childNodes]);
}

// Puts `nodes` in order by moving the others around the one that holds the selection.
function arrange(parent, nodes) {
  const { anchorNode } = getSelection();
  let next = parent.firstChild;
  for (const node of nodes) {
    // Any nodes that this skips are moved when their turn comes.
    if (node === next || node.contains(anchorNode)) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}
