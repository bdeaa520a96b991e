/** The audit trail: the commands that operators have given. */
import { type AuditEntry, type AuditPage, type AuditResult, useLive } from "../../api";
import { setQuery, useRoute } from "../../router";
import {
  Badge,
  Card,
  type Column,
  count,
  Empty,
  FilterInput,
  Loaded,
  PageHeader,
  Pager,
  Segments,
  Table,
  Time,
} from "../../ui";
import type { Tone } from "../../ui/Badge";
import "./audit.css";

const RESULTS: Record<AuditResult, { label: string; tone: Tone; meaning: string }> = {
  done: { label: "Done", tone: "ok", meaning: "It was carried out." },
  accepted: { label: "Accepted", tone: "decided", meaning: "It was taken, and went on later." },
  refused: { label: "Refused", tone: "neutral", meaning: "It was answered with an error." },
  unknown: { label: "Unknown", tone: "warn", meaning: "It may have been carried out." },
};

const VIEWS = [
  { value: "", label: "All" },
  ...Object.entries(RESULTS).map(([value, { label }]) => ({ value, label })),
];

function Command({ of }: { of: AuditEntry }) {
  const given = Object.entries(of.arguments ?? {}).map(([name, value]) => `${name}=${value}`);
  return (
    <div class="audit-text" title={of.request_id && `Request ${of.request_id}`}>
      <span class="mono">{of.command.replace(/\{.*\}/, () => of.target ?? "")}</span>
      {given.length > 0 && <div class="muted">{given.join(", ")}</div>}
    </div>
  );
}

function Result({ of: { result, code, taken } }: { of: AuditEntry }) {
  const { label, tone, meaning } = RESULTS[result];
  return (
    <div>
      <Badge tone={tone} title={meaning}>
        {label}
      </Badge>
      {code && <div class="muted">{code}</div>}
      {taken && <div class="muted">for {count(taken.length)}</div>}
    </div>
  );
}

const COLUMNS: Column<AuditEntry>[] = [
  { title: "Command", cell: (entry) => <Command of={entry} /> },
  { title: "By", cell: ({ by }) => by },
  { title: "Reason", cell: ({ reason }) => <div class="audit-text">{reason ?? "–"}</div> },
  { title: "Result", cell: (entry) => <Result of={entry} /> },
  { title: "When", align: "right", cell: ({ at_ms }) => <Time ms={at_ms} /> },
];

export function AuditTrailPage() {
  const { by, command, target, result = "", after } = useRoute().query;
  const live = useLive<AuditPage>("v1/audit", { by, command, target, result, after, limit: 50 });
  const narrow = (part: string) => (value: string) => setQuery({ [part]: value, after: undefined });
  const next = live.data?.next;
  // A page can be empty although later ones are not.
  const nothing = (next ?? after) ? "No such command on this page" : "No command is listed";
  return (
    <>
      <PageHeader title="Audit trail" description="The commands of operators, the newest first." />
      <div class="toolbar">
        <Segments label="Result" value={result} options={VIEWS} onChange={narrow("result")} />
        <FilterInput label="Token" value={by} onChange={narrow("by")} />
        <FilterInput label="Route contains" value={command} onChange={narrow("command")} />
        <FilterInput label="Gid or name" value={target} onChange={narrow("target")} />
      </div>
      <Card flush>
        <Loaded live={live}>
          {({ entries }) => (
            <Table
              label="Commands"
              columns={COLUMNS}
              rows={entries}
              rowKey={({ id }) => String(id)}
              empty={<Empty icon="person" title={nothing} />}
            />
          )}
        </Loaded>
        <Pager after={after} next={next} onPage={(to) => setQuery({ after: to })} />
      </Card>
    </>
  );
}
