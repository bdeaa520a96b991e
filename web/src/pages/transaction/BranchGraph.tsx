// The order in which the branches run, with the decision between the votes and the deliveries.

import type { BranchView, Transaction } from "../../api";
import { Graph, type GraphBox } from "../../ui/Graph";
import { branchesOf, decidesWithShards, decisionOf, kindOf, startedSaga } from "./facts";
import { fold, type Part } from "./fold";
import { MarkBadge, toneClass } from "./Mark";
import { type Standing, standingOf } from "./standing";

/** No branch has this name. */
const DECISION = " ";

function partsOf(tx: Transaction): Part[] {
  const parts = branchesOf(tx).map((branch) => ({
    id: branch.name,
    after: [...(branch.after ?? []), ...(branch.kind === "deliver" ? [DECISION] : [])],
    likeness: `${kindOf(branch)} ${standingOf(tx, branch)[0]}`,
    members: [branch.name],
  }));
  const voters = parts.filter((part) => !part.after.includes(DECISION)).map((part) => part.id);
  return [...parts, { id: DECISION, after: voters, likeness: DECISION, members: [] }];
}

function Decision({ tx }: { tx: Transaction }) {
  const decided = decisionOf(tx);
  const open: Standing = tx.state === "deciding" ? ["Not known", "unknown"] : ["None yet", "idle"];
  const [label, mark]: Standing = decided ? [`Decided to ${decided}`, "decided"] : open;
  const how = tx.decide === "paxos" ? "Paxos commit" : "three-phase commit";
  return (
    <div class={`tx-node tx-decision ${toneClass(mark)} tx-mark-${mark}`}>
      <strong>Decision</strong>
      {decidesWithShards(tx) && <span class="muted small">{how}</span>}
      <MarkBadge mark={mark}>{label}</MarkBadge>
    </div>
  );
}

interface NodeProps {
  tx: Transaction;
  branches: BranchView[];
  onPick: (names: string[]) => void;
}

function Node({ tx, branches, onPick }: NodeProps) {
  const [first] = branches;
  if (!first) return <Decision tx={tx} />;
  const [label, mark] = standingOf(tx, first);
  const resources = new Set(branches.map((branch) => branch.resource));
  const where = resources.size > 1 ? `${resources.size} resources` : first.resource;
  const isMany = branches.length > 1;
  return (
    <button
      type="button"
      class={`tx-node ${toneClass(mark)} tx-mark-${mark} ${isMany ? "tx-many" : ""}`}
      title={branches.map((branch) => branch.name).join(", ")}
      onClick={() => onPick(branches.map((branch) => branch.name))}
    >
      <strong class="truncate">{isMany ? `${branches.length} branches` : first.name}</strong>
      <span class="muted small truncate">
        {[kindOf(first), !startedSaga(first) && where].filter(Boolean).join(" · ")}
      </span>
      <MarkBadge mark={mark}>{label}</MarkBadge>
    </button>
  );
}

export function BranchGraph({ tx, onPick }: Omit<NodeProps, "branches">) {
  const nodes = fold(partsOf(tx)).map(({ id, after, members }): GraphBox => {
    const branches = branchesOf(tx).filter((branch) => members.includes(branch.name));
    return {
      id,
      after,
      class: "graph-plain",
      content: <Node tx={tx} branches={branches} onPick={onPick} />,
    };
  });
  return <Graph label="Order of the branches" nodes={nodes} width={160} height={80} />;
}
