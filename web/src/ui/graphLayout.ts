// Places the boxes of a graph without cycles in ranks, and leads each edge between the boxes.

/** A box, and the boxes that come before it. */
export interface GraphNode {
  readonly id: string;
  readonly after: readonly string[];
}

/** The size of every box, the gaps between boxes, and the direction of the edges. */
export interface GraphOptions {
  readonly width: number;
  readonly height: number;
  readonly gapX?: number;
  readonly gapY?: number;
  readonly direction?: "right" | "down";
  /** Draws also the edges that others imply. */
  readonly allEdges?: boolean;
}

/** The upper left corner of each box, and an SVG path for each edge. */
export interface GraphLayout {
  readonly width: number;
  readonly height: number;
  readonly nodes: readonly { id: string; x: number; y: number; rank: number }[];
  readonly edges: readonly { from: string; to: string; path: string }[];
}

/** A place in a rank: a box, or a lane for edges that pass the rank. */
interface Slot {
  readonly rank: number;
  readonly size: number;
  readonly before: Slot[];
  middle: number;
}

const LANE = 2;

/** All boxes before each box. Unknown names, and edges that close a cycle, are left out. */
function ancestors(nodes: readonly GraphNode[]): Map<string, Set<string>> {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const found = new Map<string, Set<string>>();
  const entered = new Set<string>();
  const visit = (id: string): Set<string> | undefined => {
    const node = byId.get(id);
    if (!node || entered.has(id)) return found.get(id);
    entered.add(id);
    const all = new Set<string>();
    for (const name of node.after) {
      const earlier = visit(name);
      if (earlier) for (const one of [name, ...earlier]) all.add(one);
    }
    found.set(id, all);
    return all;
  };
  for (const node of nodes) visit(node.id);
  return found;
}

/** The predecessors of each box that no other predecessor implies. Earlier boxes come first. */
export function directPredecessors(nodes: readonly GraphNode[]): Map<string, string[]> {
  const all = ancestors(nodes);
  const direct = new Map<string, string[]>();
  for (const [id, set] of all) {
    const implied = new Set([...set].flatMap((one) => [...(all.get(one) ?? [])]));
    direct.set(
      id,
      [...set].filter((one) => !implied.has(one)),
    );
  }
  return direct;
}

/** All predecessors of each box, but for edges that close a cycle. Earlier boxes come first. */
function allPredecessors(nodes: readonly GraphNode[]): Map<string, string[]> {
  const waiting = new Map(nodes.map((node) => [node.id, node.after]));
  const found = new Map<string, string[]>();
  const visit = (id: string): boolean => {
    const after = waiting.get(id);
    waiting.delete(id);
    if (after) found.set(id, [...new Set(after)].filter(visit));
    return found.has(id);
  };
  for (const node of nodes) visit(node.id);
  return found;
}

/** Orders each rank by its predecessors, so that few edges cross. Returns the total breadth. */
function spread(slots: readonly Slot[], ranks: number, gap: number): number {
  const pull = (slot: Slot): number =>
    slot.before.reduce((sum, one) => sum + one.middle, 0) / Math.max(1, slot.before.length);
  let breadth = 0;
  for (let rank = 0; rank < ranks; rank++) {
    const row = slots.filter((slot) => slot.rank === rank).sort((a, b) => pull(a) - pull(b));
    const total = row.reduce((sum, slot) => sum + slot.size + gap, -gap);
    let edge = -total / 2;
    for (const slot of row) {
      slot.middle = edge + slot.size / 2;
      edge += slot.size + gap;
    }
    breadth = Math.max(breadth, total);
  }
  for (const slot of slots) slot.middle += breadth / 2;
  return breadth;
}

/** Adds the lanes that lead from a box to a later rank. Edges from one box share them. */
function extend(trail: Slot[], rank: number): Slot[] {
  const start = trail[0]?.rank ?? 0;
  while (start + trail.length < rank) {
    trail.push({ rank: start + trail.length, size: LANE, before: trail.slice(-1), middle: 0 });
  }
  return trail.slice(0, rank - start);
}

function pathOf(slots: readonly Slot[], length: number, gap: number, down: boolean): string {
  const point = (along: number, across: number): string =>
    (down ? [across, along] : [along, across]).join(" ");
  const parts = slots.map((slot, at) => {
    const [start, previous] = [slot.rank * (length + gap), slots[at - 1]];
    if (!previous) return `M${point(start + length, slot.middle)}`;
    const bend = [previous, slot].map((one) => point(start - gap / 2, one.middle)).join(" ");
    const pass = at + 1 < slots.length ? `L${point(start + length, slot.middle)}` : "";
    return `C${bend} ${point(start, slot.middle)}${pass}`;
  });
  return parts.join("");
}

/** Lays out a graph. Each box is one rank after its latest predecessor. */
export function layoutGraph(nodes: readonly GraphNode[], options: GraphOptions): GraphLayout {
  const down = options.direction === "down";
  const [length, size] = down ? [options.height, options.width] : [options.width, options.height];
  const [gapX, gapY] = [options.gapX ?? (down ? 12 : 40), options.gapY ?? (down ? 28 : 12)];
  const [gapAlong, gapAcross] = down ? [gapY, gapX] : [gapX, gapY];
  const trails = new Map<string, Slot[]>();
  const routes: { from: string; to: string; slots: Slot[] }[] = [];
  for (const [id, before] of (options.allEdges ? allPredecessors : directPredecessors)(nodes)) {
    const rank = Math.max(-1, ...before.map((one) => trails.get(one)?.[0]?.rank ?? 0)) + 1;
    const box: Slot = { rank, size, before: [], middle: 0 };
    for (const from of before) {
      const trail = extend(trails.get(from) ?? [], rank);
      box.before.push(...trail.slice(-1));
      routes.push({ from, to: id, slots: [...trail, box] });
    }
    trails.set(id, [box]);
  }
  const slots = nodes.flatMap((node) => trails.get(node.id) ?? []);
  const ranks = Math.max(0, ...slots.map((slot) => slot.rank + 1));
  const across = spread(slots, ranks, gapAcross);
  const along = Math.max(0, ranks * (length + gapAlong) - gapAlong);
  return {
    width: down ? across : along,
    height: down ? along : across,
    nodes: nodes.map(({ id }) => {
      const { rank, middle } = trails.get(id)?.[0] ?? { rank: 0, middle: 0 };
      const [start, side] = [rank * (length + gapAlong), middle - size / 2];
      return { id, rank, x: down ? side : start, y: down ? start : side };
    }),
    edges: routes.map(({ from, to, slots }) => ({
      from,
      to,
      path: pathOf(slots, length, gapAlong, down),
    })),
  };
}
