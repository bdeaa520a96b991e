// The items of a branch with `for_each`: their sums, and those in trouble.

import { type BranchView, type FailedItem, stringifyJson, type Transaction } from "../../api";
import { Code, type Column, count, plural, Table } from "../../ui";
import { bareAnswer, decisionOf } from "./facts";
import { LongText } from "./LongText";
import { MarkBadge } from "./Mark";

/** "200 items, 149 done, 149 undone, 51 not done, 1 in trouble", once the list is known. */
export function sumOf(tx: Transaction, { items, kind }: BranchView): string | undefined {
  if (!items) return undefined;
  const ended = decisionOf(tx) === "abort" ? "cancelled" : "confirmed";
  const words = { step: ["done", "undone"], deliver: ["done", "delivered"] };
  const [done, applied] = kind === "step" || kind === "deliver" ? words[kind] : ["reserved", ended];
  const sums = [
    [items.done, done],
    [items.applied, applied],
    [items.not_done, "not done"],
    [items.failed, "in trouble"],
  ] as const;
  const present = sums.filter(([some]) => some > 0).map(([some, word]) => `${count(some)} ${word}`);
  return [plural(items.count, "item"), ...present].join(", ");
}

function State({ refused, stuck, attempts = 0 }: FailedItem) {
  if (refused) return <MarkBadge mark="refused">Refused</MarkBadge>;
  return (
    <>
      <MarkBadge mark={stuck ? "danger" : "working"}>{stuck ? "Stuck" : "Retrying"}</MarkBadge>{" "}
      {attempts > 0 && <span class="muted small nowrap">{plural(attempts, "attempt")}</span>}
    </>
  );
}

const valueOf = (value: unknown) => value !== undefined && <LongText text={stringifyJson(value)} />;

export function FailedItems({ tx, branch }: { tx: Transaction; branch: BranchView }) {
  const { failures = [], failed = 0 } = branch.items ?? {};
  if (failures.length === 0) return null;
  // A refused item has no answer of its own: its refusal is the reason of the abort.
  const isOnlyRefusal = failures.filter((one) => one.refused).length === 1;
  const refusal = isOnlyRefusal && tx.reason?.branch === branch.name ? tx.reason.message : "";
  const answerOf = (one: FailedItem) => one.last_answer ?? (one.refused ? refusal : "");
  const columns: Column<FailedItem>[] = [
    { title: "Index", cell: (one) => one.index },
    { title: "Id there", cell: (one) => <Code text={one.id} /> },
    { title: "State", cell: (one) => <State {...one} /> },
    { title: "Last answer", cell: (one) => <LongText text={bareAnswer(answerOf(one))} /> },
    { title: "Item", cell: (one) => valueOf(one.item) },
    { title: "Output", cell: (one) => valueOf(one.output) },
  ];
  return (
    <div class="tx-items">
      <Table
        label={`Items of ${branch.name} in trouble`}
        columns={columns}
        rows={failures}
        rowKey={(one) => one.index}
      />
      {failed > failures.length && (
        <p class="muted small">
          The first {failures.length} of {count(failed)} in trouble.
        </p>
      )}
    </div>
  );
}
