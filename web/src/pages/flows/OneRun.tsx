/** One run of a flow: how it stands, its graph of causes, and its events. */
import {
  type FlowAction,
  type FlowEvent,
  type FlowExpected,
  type FlowRun,
  path,
  type Transaction,
  useLive,
} from "../../api";
import { href } from "../../router";
import {
  Badge,
  Card,
  type Column,
  count,
  Loaded,
  Notice,
  PageHeader,
  plural,
  StateBadge,
  Table,
  Time,
  timestamp,
} from "../../ui";
import { EventDialog, EventLink } from "../streams/events";
import { Causes } from "./Causes";

/** So many concurrent events and late ones are named. The graph shows them all. */
const NAMED_MAX = 3;
const NONE = <span class="muted">–</span>;

function Late({ run, expected }: { run: FlowRun; expected: FlowExpected }) {
  const { mode, missing, after, due_at_ms } = expected;
  const isMany = mode === "all_of" && missing.length > 1;
  const title = `${missing.join(isMany ? " and " : " or ")} ${isMany ? "are" : "is"} missing`;
  return (
    <Notice tone="danger" title={title}>
      {isMany ? "They" : "It"} had to follow {run.events[after]?.type} by {timestamp(due_at_ms)}.
    </Notice>
  );
}

const ACTION_TITLES: Record<string, string> = {
  pending: "The action for this overdue run is under way",
  failing: "The action for this overdue run fails, and is tried again",
};

/** `done` does not say that there is a transaction, nor how it ends. So the node is asked. */
function Action({ action: { gid, state, error } }: { action: FlowAction }) {
  const { data } = useLive<Transaction>(path`v1/transactions/${gid}`);
  const isStuck = data?.branches?.some((branch) => branch.state === "stuck");
  const tone = state === "failing" ? "danger" : error == null ? "info" : "warn";
  return (
    <Notice tone={tone} title={ACTION_TITLES[state] ?? "The action for this overdue run"}>
      {data ? (
        <span class="row">
          <a class="mono" href={href("transactions", gid)}>
            {gid}
          </a>
          <StateBadge state={data.state} />
          {isStuck && <StateBadge state="stuck" />}
        </span>
      ) : (
        <code>{gid}</code>
      )}
      {error != null && <p>{error}</p>}
    </Notice>
  );
}

function Notices({ run }: { run: FlowRun }) {
  const late = run.expected.filter(({ overdue }) => overdue).slice(0, NAMED_MAX);
  return (
    <>
      {run.loop && (
        <Notice tone="danger" title="Its events cause each other in a loop">
          {[...run.loop, run.loop[0]].join(" → ")}
        </Notice>
      )}
      {late.map((expected) => (
        <Late key={expected.after} run={run} expected={expected} />
      ))}
      {run.action && <Action action={run.action} />}
      {run.left_out > 0 && (
        <Notice
          tone="warn"
          title={`The run has too many events: ${count(run.left_out)} more than are shown`}
        />
      )}
    </>
  );
}

function columnsOf({ events }: FlowRun): Column<FlowEvent>[] {
  const nameOf = (index: number) =>
    `${events[index]?.type} (${count(events[index]?.position ?? 0)})`;
  const cause = ({ cause, causationid }: FlowEvent) => {
    if (cause != null) return nameOf(cause);
    return causationid == null ? (
      NONE
    ) : (
      <span class="muted">
        <code>{causationid}</code>, not in this run
      </span>
    );
  };
  const concurrent = ({ concurrent: all }: FlowEvent) =>
    all.slice(0, NAMED_MAX).map(nameOf).join(", ") + (all.length > NAMED_MAX ? " and more" : "");
  return [
    {
      title: "Event",
      cell: ({ type, position }) => <EventLink position={position}>{type}</EventLink>,
    },
    { title: "Position", cell: ({ position }) => count(position) },
    {
      title: "Stream",
      optional: true,
      cell: ({ stream }) => (
        <a class="mono" href={href("streams", stream)}>
          {stream}
        </a>
      ),
    },
    { title: "Caused by", cell: cause },
    { title: "Concurrent with", cell: (event) => concurrent(event) || NONE },
    { title: "Stored", align: "right", cell: ({ at_ms }) => <Time ms={at_ms} /> },
  ];
}

function Details({ run }: { run: FlowRun }) {
  return (
    <>
      <Notices run={run} />
      <Card
        flush
        title="Causes"
        description="An arrow leads from a cause to its effect. Events side by side are concurrent."
      >
        <Causes run={run} />
      </Card>
      <Card flush title="Events" description="Each comes after its cause, whenever it was stored.">
        <Table
          label="Events"
          columns={columnsOf(run)}
          rows={run.events}
          rowKey={({ position }) => position}
        />
      </Card>
    </>
  );
}

/** `#/flows/NAME/CORRELATIONID`. */
export function OneRun({ flow, correlationid }: { flow: string; correlationid: string }) {
  const live = useLive<FlowRun>(path`v1/flows/${flow}/runs/${correlationid}`);
  const run = live.data;
  const badges = run && (
    <>
      <StateBadge state={run.state} />
      {run.was_overdue && run.state !== "overdue" && (
        <Badge tone="warn" icon="clock">
          Was overdue
        </Badge>
      )}
    </>
  );
  return (
    <>
      <PageHeader
        mono
        title={correlationid}
        back={{ href: href("flows", flow), label: flow }}
        badges={badges}
        description={
          run && (
            <>
              A run with {plural(run.events.length, "event")}, started{" "}
              <Time ms={run.started_at_ms} />
            </>
          )
        }
      />
      <Loaded live={live}>{(run) => <Details run={run} />}</Loaded>
      <EventDialog />
    </>
  );
}
