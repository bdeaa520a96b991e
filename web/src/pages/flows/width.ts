const LEAST_PX = 168;
const MOST_PX = 280;
/** The padding and the border of a box, on both sides, and a little to spare. */
const AROUND_PX = 26;

/** A width for boxes, in which names of usual length are not cut. */
export function widthFor(names: string[]): number {
  const ruler = document.createElement("canvas").getContext("2d");
  if (!ruler) return MOST_PX;
  const { fontSize, fontFamily } = getComputedStyle(document.body);
  ruler.font = `600 ${fontSize} ${fontFamily}`;
  const widths = [...new Set(names)].map((name) => ruler.measureText(name).width + AROUND_PX);
  return Math.min(Math.ceil(Math.max(LEAST_PX, ...widths)), MOST_PX);
}
