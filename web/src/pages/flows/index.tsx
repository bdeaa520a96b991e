/** The flows that the node follows. */
import { type Flow, type FlowList, type OpenRuns, useLive } from "../../api";
import { href, useRoute } from "../../router";
import { Card, type Column, count, Empty, Loaded, PageHeader, StateBadge, Table } from "../../ui";
import { partsOf, runsHref } from "./address";
import "./flows.css";
import { OneFlow, Reading } from "./OneFlow";
import { OneRun } from "./OneRun";

function counted(title: string, state: keyof OpenRuns): Column<Flow> {
  const cell = ({ name, open }: Flow) => {
    if (open[state] === 0) return <span class="muted">–</span>;
    const runs = count(open[state]);
    return (
      <a href={runsHref(name, state)} aria-label={`${runs} ${state} in ${name}`}>
        {state === "running" ? runs : <StateBadge state={state} label={runs} />}
      </a>
    );
  };
  return { title, align: "right", cell };
}

const COLUMNS: Column<Flow>[] = [
  {
    title: "Flow",
    cell: ({ name }) => (
      <a class="mono" href={href("flows", name)}>
        {name}
      </a>
    ),
  },
  { title: "Description", optional: true, cell: ({ definition }) => definition.description },
  { title: "State", cell: (flow) => <Reading flow={flow} /> },
  counted("Running", "running"),
  counted("Overdue", "overdue"),
  counted("Looping", "looping"),
];

function Flows() {
  const live = useLive<FlowList>("v1/flows");
  const empty = (
    <Empty icon="causes" title="No flows yet">
      Store a definition with <code>handfast flow apply FILE</code>.
    </Empty>
  );
  return (
    <>
      <PageHeader
        title="Flows"
        description="A flow says which events must follow which, and within what time."
      />
      <Card flush>
        <Loaded live={live}>
          {({ flows }) => (
            <Table
              label="Flows"
              columns={COLUMNS}
              rows={flows}
              rowKey={({ name }) => name}
              rowHref={({ name }) => href("flows", name)}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}

/** `#/flows`, one of them, or one run. */
export function FlowsPage() {
  const [flow, correlationid] = partsOf(useRoute().name ?? "");
  if (correlationid) return <OneRun flow={flow} correlationid={correlationid} />;
  return flow ? <OneFlow name={flow} /> : <Flows />;
}
