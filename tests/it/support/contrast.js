// Measures the contrast of all visible text as WCAG 2 defines it. Returns [ratio, text] pairs.

const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });

// Paints [colour, opacity] layers from the bottom up, and returns the result's relative luminance.
function luminance(layers) {
  for (const [colour, opacity] of [["white", 1], ...layers]) {
    Object.assign(canvas, { fillStyle: colour, globalAlpha: opacity }).fillRect(0, 0, 1, 1);
  }
  const linear = (value) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
  const [red, green, blue] = [...canvas.getImageData(0, 0, 1, 1).data].map((byte) => linear(byte / 255));
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

const lineage = (element) => (element ? [...lineage(element.parentElement), element] : []);
const opacityOf = (element) => lineage(element).reduce((product, it) => product * getComputedStyle(it).opacity, 1);

// In SVG, the background is whichever rectangles were drawn under the text.
function shapesUnder(text) {
  const box = text.getBoundingClientRect();
  const middle = box.top + box.height / 2;
  return [...text.ownerSVGElement.querySelectorAll("rect")].filter((shape) => {
    const { left, right, top, bottom } = shape.getBoundingClientRect();
    return left < box.right && right > box.left && top < middle && bottom > middle;
  });
}

function contrast(element, pseudo) {
  const style = getComputedStyle(element, pseudo);
  const isSvg = element instanceof SVGElement;
  const ground = lineage(element).map((it) => [getComputedStyle(it).backgroundColor, opacityOf(it)]);
  for (const { fill, fillOpacity } of isSvg ? shapesUnder(element).map((it) => getComputedStyle(it)) : []) {
    ground.push([fill, Number(fillOpacity)]);
  }
  const ink = [isSvg ? style.fill : style.color, opacityOf(element) * (pseudo ? style.opacity : 1)];
  const both = [luminance(ground), luminance([...ground, ink])];
  return (Math.max(...both) + 0.05) / (Math.min(...both) + 0.05);
}

return [...document.body.querySelectorAll(":not(title)")].filter((element) => element.checkVisibility()).flatMap((element) => {
  const own = [...element.childNodes].filter((node) => node instanceof Text).map((node) => node.data).join("");
  const before = getComputedStyle(element, "::before").content.match(/^"(.*)"$/)?.[1];
  return [[own, null], [element.placeholder, "::placeholder"], [before, "::before"]]
    .filter(([text]) => text?.trim())
    .map(([text, pseudo]) => [contrast(element, pseudo), text]);
});
