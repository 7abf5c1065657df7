// Holds the reader's scroll position during updates. The browser's own scroll anchoring is disabled, since it would
// follow a row that moves, or lose its place.

/* global reordered */
/* exported keepPlace */

const LISTS = ".scroll, #timeline, #failed-pairs";
const LINES = "h2, p, li, tr, summary, dd";

/**
 * Runs `update`, then scrolls each list and the page so that the line being read stays put.
 * @param {() => void} update
 */
function keepPlace(update) {
  const page = document.documentElement;
  const lists = [...document.querySelectorAll(LISTS)].filter((list) => list.scrollHeight > list.clientHeight);
  // A reader at the very top wants to see what is added there.
  const shown = page.scrollTop > 0 ? allPanels().filter(isInView) : [];
  const read = panelsBeingRead(shown);
  const places = [...lists, page].filter((scroller) => scroller.scrollTop > 0).map((scroller) => {
    const lines = scroller === page ? pageAnchors(read, lists) : visibleLines(scroller, scroller);
    return { scroller, lines: lines.map((line) => ({ line, top: offset(line, scroller) })) };
  });
  reordered.clear();
  holdHeights(shown.filter((panel) => read.includes(panel) || panel.getBoundingClientRect().top >= 0), update);
  /** @param {Element} line */
  const isSteady = (line) => line.getClientRects().length && ![...reordered].some((node) => node.contains(line));
  for (const { scroller, lines } of places) {
    const anchor = lines.find(({ line }) => isSteady(line));
    const shift = anchor ? offset(anchor.line, scroller) - anchor.top : 0;
    if (shift) scroller.scrollTop += shift;
  }
}

/**
 * Runs `update` without letting the `held` panels shrink within the window. Scrolling can't keep both sides of a
 * shrinking panel still, nor make up for a page that has become too short. Other panels return to their natural height.
 * @param {HTMLElement[]} held
 * @param {() => void} update
 */
function holdHeights(held, update) {
  const before = new Map(held.map((panel) => {
    const { top, bottom } = panel.getBoundingClientRect();
    return [panel, Math.min(bottom, innerHeight) - top];
  }));
  update();
  releaseHeights();
  const shrunk = [...before].filter(([panel, height]) => panel.getBoundingClientRect().height < height);
  for (const [panel, height] of shrunk) panel.style.minHeight = `${height}px`;
}

function releaseHeights() {
  for (const panel of allPanels()) panel.style.minHeight = "";
}

// Heights from another layout are meaningless. Only the width counts, since phones change their height while scrolling.
let layoutWidth = innerWidth;
addEventListener("resize", () => {
  if (innerWidth !== layoutWidth) releaseHeights();
  layoutWidth = innerWidth;
});

const allPanels = () => [...document.querySelectorAll("section")];

/** @param {Element} element */
function heightInView(element) {
  const { top, bottom } = element.getBoundingClientRect();
  return Math.min(bottom, innerHeight) - Math.max(top, 0);
}

/** @param {Element} element */
const isInView = (element) => heightInView(element) > 0;

/**
 * Returns what the page should hold still, in order of preference.
 * @param {HTMLElement[]} read
 * @param {Element[]} lists
 */
function pageAnchors(read, lists) {
  // With two panels side by side, following the lines of one would move the other.
  const lines = read.length === 1 ? visibleLines(read[0], document.documentElement) : [];
  // To the page, a list that scrolls is a single line.
  return [...lines.filter((line) => !lists.some((list) => list !== line && list.contains(line))), ...read];
}

/**
 * Returns the panel with the keyboard's focus, the selection or the pointer, or the one that a link led to. Failing
 * that, returns the row that fills the most of the window, among those that start above its middle.
 * @param {HTMLElement[]} shown
 */
function panelsBeingRead(shown) {
  const selection = getSelection();
  const selected = selection?.isCollapsed ? null : selection?.anchorNode?.parentElement;
  const clues = [document.querySelector("section :focus-visible"), selected, document.querySelector("section:hover"), document.querySelector("section :target")];
  const used = clues.map((clue) => clue && isInView(clue) && clue.closest("section")).find(Boolean);
  if (used) return [used];
  const upper = shown.filter((panel) => panel.getBoundingClientRect().top < innerHeight / 2);
  const [largest] = upper.toSorted((one, other) => heightInView(other) - heightInView(one));
  return upper.filter((panel) => panel.offsetTop === largest.offsetTop);
}

/** @type {(line: Element, scroller: Element) => number} */
const offset = (line, scroller) => line.getBoundingClientRect().top - (scroller === document.documentElement ? 0 : scroller.getBoundingClientRect().top);

/**
 * Returns the lines in `parent` that start within the scroller's view.
 * @param {Element} parent
 * @param {Element} scroller
 */
function visibleLines(parent, scroller) {
  return [...parent.querySelectorAll(`${LINES}, ${LISTS}`)].filter((line) => {
    const top = offset(line, scroller);
    return line.getClientRects().length && top >= 0 && top < scroller.clientHeight;
  });
}
