/** A version of a saga as it was applied. */
import type { Branch, Saga } from "../../api";
import { Card, type Column, duration, Json, KeyValues, Notice, Table, Time } from "../../ui";
import { kindOf, termsOf, undoOf, workOf } from "./branches";

function Undo({ branch }: { branch: Branch }) {
  const call = undoOf(branch);
  if (call) return <code>{call}</code>;
  const words = {
    step: "none: it stays done",
    prepare: "rolled back",
    deliver: "never made",
    wait: "nothing to undo",
  };
  return <span class="muted">{words[branch.kind ?? "prepare"]}</span>;
}

function Work({ branch }: { branch: Branch }) {
  const [work, terms] = [workOf(branch), termsOf(branch)];
  return (
    <>
      {work && <code>{work}</code>}
      {terms.length > 0 && <div class="muted">{terms.join(" · ")}</div>}
    </>
  );
}

const COLUMNS: Column<Branch>[] = [
  { title: "Branch", cell: (branch) => <span class="mono">{branch.name}</span> },
  { title: "Kind", cell: kindOf },
  { title: "Resource", cell: (branch) => <span class="mono">{branch.resource}</span> },
  { title: "Work", cell: (branch) => <Work branch={branch} /> },
  { title: "If the run aborts", cell: (branch) => <Undo branch={branch} /> },
];

/** The limits, the branches, the warnings of lint, and the whole definition. */
export function Definition({ saga: { definition, findings, applied_at_ms } }: { saga: Saga }) {
  const { timeout_ms, deadline_ms, locks = [], isolation, branches } = definition;
  return (
    <>
      <Card>
        <KeyValues
          items={[
            ["Applied", <Time ms={applied_at_ms} />],
            ["Votes within", timeout_ms !== undefined && duration(timeout_ms)],
            ["Decided within", deadline_ms !== undefined && duration(deadline_ms)],
            ["Isolation", isolation],
            ["Holds the locks", locks.length > 0 && <code>{locks.join(", ")}</code>],
          ]}
        />
      </Card>
      <Card title="Branches" flush>
        <Table label="Branches" columns={COLUMNS} rows={branches} rowKey={({ name }) => name} />
      </Card>
      {findings && findings.length > 0 && (
        <Card title="Warnings" description="The saga runs, but could be better.">
          <div class="stack">
            {findings.map(({ branch, message, better }) => (
              <Notice tone="warn" title={branch ? `${branch}: ${message}` : message}>
                {better && `Better: ${better}`}
              </Notice>
            ))}
          </div>
        </Card>
      )}
      <Card title="As JSON">
        <Json value={definition} />
      </Card>
    </>
  );
}
