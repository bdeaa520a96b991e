/** One flow: its definition and its runs. */
import { useState } from "preact/hooks";
import {
  type Flow,
  type FlowRunList,
  type FlowRunSummary,
  type FlowState,
  path,
  useLive,
} from "../../api";
import { href, setQuery, useRoute } from "../../router";
import {
  Badge,
  Card,
  type Column,
  count,
  Empty,
  Loaded,
  lookOf,
  Notice,
  PageHeader,
  Pager,
  plural,
  Segments,
  StateBadge,
  Table,
  Time,
} from "../../ui";
import { PAGE_ROWS } from "../streams/events";
import { runHref } from "./address";
import { Definition } from "./Definition";

const STATES: FlowState[] = ["running", "overdue", "looping", "completed", "compensated"];

const COLUMNS: Column<FlowRunSummary>[] = [
  {
    title: "Correlation id",
    cell: ({ flow, correlationid }) => (
      <a class="mono" href={runHref(flow, correlationid)}>
        {correlationid}
      </a>
    ),
  },
  { title: "State", cell: ({ state }) => <StateBadge state={state} /> },
  { title: "Waits for", cell: ({ missing }) => missing.join(", ") || <span class="muted">–</span> },
  { title: "Started", align: "right", cell: (run) => <Time ms={run.started_at_ms} /> },
  {
    title: "Changed",
    align: "right",
    optional: true,
    cell: (run) => <Time ms={run.updated_at_ms} />,
  },
];

/** Whether the flow keeps up with the event store. */
export function Reading({ flow: { trouble, behind } }: { flow: Flow }) {
  if (trouble != null) return <Badge tone="danger">Blocked</Badge>;
  if (behind > 0) return <Badge tone="info">{plural(behind, "event")} behind</Badge>;
  return <Badge tone="ok">Up to date</Badge>;
}

function Runs({ flow }: { flow: Flow }) {
  const { state = "", after } = useRoute().query;
  const live = useLive<FlowRunList>(path`v1/flows/${flow.name}/runs`, {
    state,
    after,
    limit: PAGE_ROWS,
  });
  const open: Partial<Record<FlowState, number>> = flow.open;
  const options = STATES.map((value) => ({
    value,
    label: [lookOf(value).word, open[value] && count(open[value])].filter(Boolean).join(" "),
  }));
  const filter = (
    <Segments
      label="State"
      value={state}
      options={[{ value: "", label: "All" }, ...options]}
      onChange={(state) => setQuery({ state, after: undefined })}
    />
  );
  return (
    <Card title="Runs" actions={filter} flush>
      <Loaded live={live}>
        {({ runs, next }) => (
          <Table
            label="Runs"
            columns={COLUMNS}
            rows={runs}
            rowKey={(run) => run.correlationid}
            rowHref={(run) => runHref(run.flow, run.correlationid)}
            empty={
              <Empty
                icon="causes"
                title={`No ${state} runs ${after || next ? "on this page" : ""}`}
              />
            }
          />
        )}
      </Loaded>
      <Pager after={after} next={live.data?.next} onPage={(after) => setQuery({ after })} />
    </Card>
  );
}

function Details({ flow }: { flow: Flow }) {
  const { trouble, warnings = [], definition } = flow;
  const hasState = useRoute().query.state !== undefined;
  const [runs, drawing] = [
    <Runs key="runs" flow={flow} />,
    <Definition key="definition" definition={definition} />,
  ];
  // Who follows a link to the runs in one state wants to see those first.
  const [runsFirst] = useState(hasState);
  return (
    <>
      {trouble != null && (
        <Notice tone="danger" title="The flow is blocked">
          {trouble}
        </Notice>
      )}
      {runsFirst ? [runs, drawing] : [drawing, runs]}
      {warnings.map(({ branch, message, better }) => (
        <Notice tone="warn" title={branch ? `${branch}: ${message}` : message}>
          {better && `Better: ${better}`}
        </Notice>
      ))}
    </>
  );
}

/** `#/flows/NAME`. */
export function OneFlow({ name }: { name: string }) {
  const live = useLive<Flow>(path`v1/flows/${name}`, {}, { exact: true });
  return (
    <>
      <PageHeader
        mono
        title={name}
        back={{ href: href("flows"), label: "Flows" }}
        badges={live.data && <Reading flow={live.data} />}
        description={live.data?.definition.description}
      />
      <Loaded live={live}>{(flow) => <Details flow={flow} />}</Loaded>
    </>
  );
}
