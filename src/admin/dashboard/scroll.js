// Holds the reader's scroll position during updates. The browser's own scroll anchoring is disabled, since it would
// follow a row that moves, or lose its place.

/* global byId, reordered */
/* exported keepPlace */

const LISTS = ".scroll, #timeline, #failed-pairs";
const LINES = "h2, p, li, tr, summary, dd";

/**
 * Runs `update`, then scrolls each list and the page so that the first visible line that kept its order stays put.
 * @param {() => void} update
 */
function keepPlace(update) {
  const lists = [...document.querySelectorAll(LISTS)].filter((list) => list.scrollHeight > list.clientHeight);
  // A reader at the very top wants to see what is added there.
  const places = [...lists, document.documentElement]
    .filter((scroller) => scroller.scrollTop > 0)
    .map((scroller) => ({ scroller, lines: visibleLines(scroller, lists) }));
  reordered.clear();
  update();
  /** @param {Element} line */
  const isSteady = (line) => line.getClientRects().length && ![...reordered].some((node) => node.contains(line));
  for (const { scroller, lines } of places) {
    const anchor = lines.find(({ line }) => isSteady(line));
    const shift = anchor ? offset(anchor.line, scroller) - anchor.top : 0;
    if (shift) scroller.scrollTop += shift;
  }
}

/** @type {(line: Element, scroller: Element) => number} */
const offset = (line, scroller) => line.getBoundingClientRect().top - (scroller === document.documentElement ? 0 : scroller.getBoundingClientRect().top);

/**
 * Returns the lines that start within the scroller's view. To the page, a list that scrolls is a single line.
 * @param {Element} scroller
 * @param {Element[]} lists
 */
function visibleLines(scroller, lists) {
  const isPage = scroller === document.documentElement;
  /** @param {Element} line */
  const isOwn = (line) => !isPage || lists.includes(line) || !lists.some((list) => list === line.closest(LISTS));
  return [...(isPage ? byId("main") : scroller).querySelectorAll(`${LINES}, ${LISTS}`)]
    .filter((line) => isOwn(line) && line.getClientRects().length)
    .map((line) => ({ line, top: offset(line, scroller) }))
    .filter(({ top }) => top >= 0 && top < scroller.clientHeight);
}
