/** The workers, and the calls that wait for them. */
import { useLive, type WorkerLine, type WorkerList } from "../../api";
import {
  Badge,
  Card,
  type Column,
  count,
  Empty,
  Loaded,
  Notice,
  PageHeader,
  Table,
} from "../../ui";
import { Failures } from "./Failures";
import { OVERDUE, Queues } from "./Queues";

const COLUMNS: Column<WorkerLine>[] = [
  { title: "Worker", cell: ({ name }) => <span class="mono">{name}</span> },
  { title: "Resource", optional: true, cell: ({ resource }) => resource },
  {
    title: "State",
    cell: ({ stopping }) =>
      stopping ? <Badge tone="info">Stopping</Badge> : <Badge tone="ok">Taking calls</Badge>,
  },
  {
    title: "Running",
    align: "right",
    cell: ({ running, capacity }) => `${count(running)} of ${count(capacity)}`,
  },
  OVERDUE,
  { title: "Failures", align: "right", cell: ({ failures = 0 }) => count(failures) },
  { title: "Sagas", cell: ({ sagas }) => <span class="mono">{sagas.join(", ")}</span> },
];

/** `#/workers`. */
export function WorkersPage() {
  const live = useLive<WorkerList>("v1/workers");
  const empty = (
    <Empty icon="inbox" title="No worker is running">
      One appears here when it asks for calls.
    </Empty>
  );
  return (
    <>
      <PageHeader title="Workers" description="The processes that run the functions of sagas." />
      <Loaded live={live}>
        {({ workers, queues, unchecked }) => (
          <>
            {unchecked && (
              <Notice tone="warn" title="Not all calls are counted">
                <p>Not checked: {unchecked}</p>
              </Notice>
            )}
            {queues.length > 0 && <Queues all={queues} />}
            <Card flush>
              <Table
                label="Workers"
                columns={COLUMNS}
                rows={workers}
                rowKey={({ resource, name }) => `${resource} ${name}`}
                empty={empty}
              />
            </Card>
            <Failures workers={workers} />
          </>
        )}
      </Loaded>
    </>
  );
}
