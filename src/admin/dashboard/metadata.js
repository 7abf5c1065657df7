// The metadata panel. A cluster can hold megabytes of metadata, so a member's is only fetched when its version changes.

// Members with more keys than this start out collapsed.
const EXPANDED_KEYS_MAX = 16;
const VALUE_PREVIEW = /^.{0,200}/su;

// Each member's element, with the generation and version that it shows. Versions start over in every generation.
const metadataCards = new Map();
let isFetchingMetadata = false;
// Whether the node has refused to show values to the user that this browser connects as.
let isMetadataPrivate = false;

// Fetches one member at a time, so that a slow node gets fewer requests. The next poll catches up on anything missed.
async function refreshMetadata({ members, metadata_versions }) {
  if (isFetchingMetadata) return;
  isFetchingMetadata = true;
  const versions = new Map(Object.entries(metadata_versions));
  const ids = [...versions.keys()].sort(byName);
  keepPlace(() => drawMetadata(ids));
  let problem = "";
  try {
    for (const id of ids) {
      const { generation } = members.find((member) => member.id === id);
      const card = metadataCards.get(id);
      if (card?.generation === generation && card.version === versions.get(id)) continue;
      const [metadata] = await getJson(`metadata?member=${encodeURIComponent(id)}`);
      // The member may have gone since the poll.
      if (!metadata) continue;
      keepPlace(() => {
        if (isMetadataPrivate) {
          isMetadataPrivate = false;
          drawMetadata(ids);
        }
        fillMetadataCard(metadataCards.get(id), generation, metadata);
      });
    }
  } catch (error) {
    if (error.status === 403) isMetadataPrivate = true;
    else problem = `Failed to update the metadata (${describeError(error)}); retrying.`;
  }
  keepPlace(() => {
    drawMetadata(ids);
    setText("metadata-error", problem);
  });
  isFetchingMetadata = false;
}

// Adds and removes cards without touching the rest, since moving a card would take away its focus.
function drawMetadata(ids) {
  const listed = new Set(isMetadataPrivate ? [] : ids);
  for (const [id, { element }] of metadataCards) {
    if (listed.has(id)) continue;
    if (element.contains(document.activeElement)) byId("metadata").focus({ preventScroll: true });
    element.remove();
    metadataCards.delete(id);
  }
  let following = null;
  for (const id of [...listed].reverse()) {
    if (!metadataCards.has(id)) {
      const summary = el("summary", {}, el("b", {}, `Member ${id}`), " ", el("small", {}, "loading …"));
      metadataCards.set(id, { element: byId("metadata").insertBefore(el("details", { "data-member": id }, summary, el("dl")), following) });
    }
    following = metadataCards.get(id).element;
  }
  byId("no-metadata").hidden = ids.length > 0;
  byId("private-metadata").hidden = !(isMetadataPrivate && ids.length);
}

function fillMetadataCard(card, generation, { version, values, binary }) {
  const entries = [
    ...Object.entries(values).map(([key, text]) => [key, preview(text)]),
    ...Object.entries(binary).map(([key, base64]) => [key, preview(base64), el("small", {}, ` (${plural(atob(base64).length, "byte")} in Base64)`)]),
  ].sort(([a], [b]) => byName(a, b));
  const { element } = card;
  if (card.version === undefined) element.open = entries.length <= EXPANDED_KEYS_MAX;
  Object.assign(card, { generation, version });
  patch(element.querySelector("summary small"), [`${plural(entries.length, "key")}, version ${version}`]);
  patch(element.querySelector("dl"), entries.flatMap(([key, ...value]) => [el("dt", { "data-key": key }, key), el("dd", { "data-key": key }, ...value)]));
}

function preview(text) {
  const [start] = text.match(VALUE_PREVIEW);
  return start === text ? text : el("span", { title: "Run phalanx metadata --format json to see the whole value" }, `${start}…`);
}
