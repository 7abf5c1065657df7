// Holds the reader's scroll position during updates. The browser's own scroll anchoring is disabled, since it would
// follow a row that moves, or lose its place.

const LISTS = ".scroll, #timeline, #failed-pairs";
const LINES = "h2, p, li, tr, summary, dd";

// Runs `update`, then scrolls each list and the page so that the first visible line that kept its order stays put.
function keepPlace(update) {
  const lists = [...document.querySelectorAll(LISTS)].filter((list) => list.scrollHeight > list.clientHeight);
  // A reader at the very top wants to see what is added there.
  const places = [...lists, document.scrollingElement]
    .filter((scroller) => scroller.scrollTop > 0)
    .map((scroller) => [scroller, visibleLines(scroller, lists)]);
  reordered.clear();
  update();
  const isSteady = (line) => line.getClientRects().length && ![...reordered].some((node) => node.contains(line));
  for (const [scroller, lines] of places) {
    const anchor = lines.find(({ line }) => isSteady(line));
    const shift = anchor ? offset(anchor.line, scroller) - anchor.top : 0;
    if (shift) scroller.scrollTop += shift;
  }
}

const offset = (line, scroller) => line.getBoundingClientRect().top - (scroller === document.scrollingElement ? 0 : scroller.getBoundingClientRect().top);

// Returns the lines that start within the scroller's view. To the page, a list that scrolls is a single line.
function visibleLines(scroller, lists) {
  const isPage = scroller === document.scrollingElement;
  const isOwn = (line) => !isPage || lists.includes(line) || !lists.includes(line.closest(LISTS));
  return [...(isPage ? byId("main") : scroller).querySelectorAll(`${LINES}, ${LISTS}`)]
    .filter((line) => isOwn(line) && line.getClientRects().length)
    .map((line) => ({ line, top: offset(line, scroller) }))
    .filter(({ top }) => top >= 0 && top < scroller.clientHeight);
}
