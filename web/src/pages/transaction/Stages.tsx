// How far the three stages of a commit have come: votes, decision, application.

import type { ComponentChildren } from "preact";
import type { Transaction } from "../../api";
import { Icon, plural, Time } from "../../ui";
import { branchesOf, decisionOf, isAgainst, isOver, isUndone, stays } from "./facts";
import { type Mark, MARKS, toneClass } from "./Mark";

type Stage = [mark: Mark, text: ComponentChildren];

function votes(tx: Transaction): Stage {
  if (tx.queued) return ["idle", "None yet"];
  const asked = branchesOf(tx).filter((one) => one.kind !== "deliver" && !one.skipped);
  // A refusal that the run has gone on from is no vote.
  const voters = asked.filter((one) => !one.refusal);
  const passed = asked.length - voters.length;
  const decision = decisionOf(tx);
  if (decision === "commit" && passed > 0) return ["voted", `Yes, without ${passed} refused`];
  if (voters.length === 0) return ["idle", decision ? "None needed" : "None yet"];
  if (decision === "commit") return ["voted", "All yes"];
  if (tx.state === "deciding") return ["unknown", "Not final"];
  if (decision) {
    const refused = voters.filter((branch) => branch.state === "refused").length;
    return refused > 0 ? ["refused", `${refused} said no`] : ["idle", "Ended"];
  }
  const yes = voters.filter((branch) => ["prepared", "done", "read-only"].includes(branch.state));
  const mark = yes.length === voters.length ? "voted" : "working";
  return [mark, `${yes.length} of ${voters.length} yes`];
}

function decision(tx: Transaction): Stage {
  const decided = decisionOf(tx);
  if (!decided) return tx.state === "deciding" ? ["unknown", "Not known"] : ["idle", "None yet"];
  const text = (
    <>
      {decided === "commit" ? "Commit" : "Abort"}{" "}
      <span class="muted">{tx.decided_at_ms && <Time ms={tx.decided_at_ms} />}</span>
    </>
  );
  return ["decided", text];
}

function applied(tx: Transaction): Stage {
  const [decided, branches] = [decisionOf(tx), branchesOf(tx)];
  if (!decided) return ["idle", tx.state === "deciding" ? "Not known" : "Not yet"];
  const against = branches.filter((branch) => isAgainst(tx, branch)).length;
  if (against > 0) return ["danger", `${against} against the decision`];
  const left = branches.filter((branch) => stays(tx, branch));
  const isEnded = isOver(tx) || isUndone(tx);
  if (isEnded && left.length > 0) return ["warning", `${left.length} without an undo`];
  if (isEnded) return [decided === "commit" ? "applied" : "undone", "Everywhere"];
  const open = branches.filter(
    (one) => ["waiting", "working", "in-doubt", "stuck"].includes(one.state) && !left.includes(one),
  );
  return [tx.stuck ? "danger" : "working", `${plural(open.length, "branch", "branches")} to go`];
}

export function Stages({ tx }: { tx: Transaction }) {
  const stages: [string, Stage][] = [
    ["Votes", votes(tx)],
    ["Decision", decision(tx)],
    [decisionOf(tx) === "abort" ? "Undone" : "Applied", applied(tx)],
  ];
  return (
    <ol class="tx-stages" aria-label="Stages">
      {stages.map(([name, [mark, text]]) => (
        <li key={name} class={`${toneClass(mark)} tx-mark-${mark}`}>
          <span class="muted small">{name}</span>
          <span>
            <Icon name={MARKS[mark][1]} /> {text}
          </span>
        </li>
      ))}
    </ol>
  );
}
