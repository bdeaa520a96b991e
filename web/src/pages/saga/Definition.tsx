/** A version of a saga as it was applied. */
import type { Branch, QueueOptions, Saga } from "../../api";
import { isOnAbort } from "../../api/calls";
import {
  Card,
  type Column,
  Json,
  KeyValues,
  Notice,
  plural,
  ruleLines,
  Table,
  Time,
} from "../../ui";
import { durationOf, kindOf, retryLine, termsOf, undoOf, undoTermsOf, workOf } from "./branches";

function Terms({ code, terms }: { code: string; terms: string[] }) {
  return (
    <>
      {code && <code>{code}</code>}
      {terms.length > 0 && <div class="muted">{terms.join(" · ")}</div>}
    </>
  );
}

function Undo({ branch }: { branch: Branch }) {
  const call = undoOf(branch);
  if (call) return <Terms code={call} terms={undoTermsOf(branch)} />;
  const words = {
    step: "none: it stays done",
    prepare: "rolled back",
    deliver: isOnAbort(branch) ? "made after the undos" : "never made",
    wait: "nothing to undo",
  };
  return <span class="muted">{words[branch.kind ?? "prepare"]}</span>;
}

function QueueTerms({ queue: { key, concurrency } }: { queue: QueueOptions }) {
  return (
    <>
      {concurrency ? `At most ${plural(concurrency, "run")}` : "Any number of runs"} at once
      {key && (
        <>
          {" "}
          for each <code>{key}</code>
        </>
      )}
    </>
  );
}

const COLUMNS: Column<Branch>[] = [
  { title: "Branch", cell: (branch) => <span class="mono">{branch.name}</span> },
  { title: "Kind", cell: kindOf },
  { title: "Resource", cell: (branch) => <span class="mono">{branch.resource}</span> },
  { title: "Work", cell: (branch) => <Terms code={workOf(branch)} terms={termsOf(branch)} /> },
  { title: "If the run aborts", cell: (branch) => <Undo branch={branch} /> },
];

/** The limits, the branches, the warnings of lint, and the whole definition. */
export function Definition({ saga: { definition, findings, applied_at_ms } }: { saga: Saga }) {
  const { locks = [], isolation, queue, defaults, branches } = definition;
  const labels = Object.entries(definition.labels ?? {}).map((label) => label.join("="));
  return (
    <>
      <Card>
        <KeyValues
          items={[
            ["Applied", <Time ms={applied_at_ms} />],
            ["Labels", labels.length > 0 && <code>{labels.join(", ")}</code>],
            ["Votes within", durationOf(definition.timeout_ms, definition.timeout)],
            ["Decided within", durationOf(definition.deadline_ms, definition.deadline)],
            ["Isolation", isolation],
            ["Queue", queue && <QueueTerms queue={queue} />],
            ["Holds the locks", locks.length > 0 && <code>{locks.join(", ")}</code>],
            ["Waits for locks", durationOf(definition.lock_wait_ms, definition.lock_wait)],
            ["Default retries", retryLine(defaults?.retry ?? undefined)],
            ["Default undo retries", retryLine(defaults?.undo_retry ?? undefined)],
            ["Default responses", ruleLines(defaults?.responses ?? undefined).join(" · ")],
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
