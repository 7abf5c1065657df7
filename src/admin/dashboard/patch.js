// Updates the page in place. Replacing or moving an element would clear the reader's selection.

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
    updateText(current, wanted.data);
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

// Only replaces the part that differs, so that a selection in the rest survives.
function updateText(node, text) {
  const shared = Math.min(node.length, text.length);
  let [start, end] = [0, 0];
  while (start < shared && node.data[start] === text[start]) start++;
  while (start + end < shared && node.data.at(-1 - end) === text.at(-1 - end)) end++;
  node.replaceData(start, node.length - start - end, text.slice(start, text.length - end));
}

// The nodes that have changed places with others, since `keepPlace` last cleared the set.
const reordered = new Set();

// Puts `nodes` in order, moving as few as possible. Selected nodes can't move, so others move around them instead.
function arrange(parent, nodes) {
  const positions = new Map([...parent.childNodes].map((node, index) => [node, index]));
  const present = nodes.filter((node) => positions.has(node));
  const steady = longestAscending(present, positions);
  const moving = present.filter((node) => !steady.has(node));
  for (const node of moving) reordered.add(node);
  const isSelected = (node) => getSelection().containsNode(node, true);
  const fixed = moving.some(isSelected) ? longestAscending(present.filter(isSelected), positions) : steady;
  let following = null;
  for (const node of nodes.toReversed()) {
    if (!fixed.has(node)) parent.insertBefore(node, following);
    following = node;
  }
}

// Returns the largest set of `nodes` whose positions are already in ascending order.
function longestAscending(nodes, positions) {
  // For each length, the subsequence with the lowest last position, as a linked list.
  const best = [];
  for (const node of nodes) {
    const length = best.findLastIndex((last) => positions.get(last.node) < positions.get(node)) + 1;
    best[length] = { node, previous: best[length - 1] };
  }
  const longest = new Set();
  for (let link = best.at(-1); link; link = link.previous) longest.add(link.node);
  return longest;
}
