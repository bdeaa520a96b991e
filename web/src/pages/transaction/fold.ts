// Makes a large graph small, by joining branches that stand alike.

import type { GraphNode } from "../../ui/graphLayout";
import { directPredecessors } from "../../ui/graphLayout";

/** One or more branches. Only parts with the same `likeness` are joined. */
export interface Part extends GraphNode {
  readonly likeness: string;
  readonly members: readonly string[];
}

/** A graph with up to this many boxes is shown in full. */
const PLAIN_MAX = 9;

/** Replaces each group by one part. `groupOf` gives the id of a part's group. */
function join(parts: readonly Part[], groupOf: (id: string) => string): Part[] {
  const groups = new Map<string, Part>();
  for (const part of parts) {
    const id = groupOf(part.id);
    const group = groups.get(id);
    const after = [...(group?.after ?? []), ...part.after.map(groupOf)];
    const members = [...(group?.members ?? []), ...part.members];
    groups.set(id, { ...part, id, members, after: [...new Set(after)].filter((it) => it !== id) });
  }
  return [...groups.values()];
}

const followers = (parts: readonly Part[], id: string): string[] =>
  parts.filter((part) => part.after.includes(id)).map((part) => part.id);

function joinNeighbours(parts: readonly Part[]): Part[] {
  const firsts = new Map<string, string>();
  const groups = new Map<string, string>();
  for (const { id, likeness, after } of parts) {
    const key = JSON.stringify([likeness, [...after].sort(), followers(parts, id)]);
    if (!firsts.has(key)) firsts.set(key, id);
    groups.set(id, firsts.get(key) ?? id);
  }
  return join(parts, (id) => groups.get(id) ?? id);
}

function joinChains(parts: readonly Part[]): Part[] {
  const byId = new Map(parts.map((part) => [part.id, part]));
  const headOf = (id: string): string => {
    const part = byId.get(id);
    const before = part?.after.length === 1 ? byId.get(part.after.join()) : undefined;
    if (!before || before.likeness !== part?.likeness) return id;
    return followers(parts, before.id).length === 1 ? headOf(before.id) : id;
  };
  const heads = new Map(parts.map(({ id }) => [id, headOf(id)]));
  return join(parts, (id) => heads.get(id) ?? id);
}

/** Joins alike parts that run side by side, and then those that run one after another. */
export function fold(parts: readonly Part[]): readonly Part[] {
  if (parts.length <= PLAIN_MAX) return parts;
  const direct = directPredecessors(parts);
  const near = parts.map((part) => ({ ...part, after: direct.get(part.id) ?? [] }));
  const narrow = joinNeighbours(near);
  return narrow.length <= PLAIN_MAX ? narrow : joinNeighbours(joinChains(narrow));
}
