/** Who waits for whom. */

import { useMemo, useState } from "preact/hooks";

import { type LockWait, type LockWaits, useLive } from "../../api";
import { Badge, Card, type Column, count, Loaded, Notice, Pager, Table } from "../../ui";
import { waitsInCycles } from "./cycles";
import { LockLink, Owner, Owners, waitedText } from "./parts";

const PAGE = 10;
/** The node lists no more. */
const LISTED_MAX = 1000;

type Row = LockWait & { isInCycle: boolean; place: number };

const COLUMNS: Column<Row>[] = [
  {
    title: "Waiter",
    cell: (row) => (
      <div class="row">
        <Owner of={row.waiter} />
        {row.isInCycle && <Badge tone="danger">In a cycle</Badge>}
      </div>
    ),
  },
  { title: "Waits for", cell: (row) => <Owners of={row.holders} /> },
  { title: "Lock", cell: (row) => <LockLink name={row.lock} /> },
  { title: "Has waited", align: "right", cell: (row) => waitedText(row.waiter) },
];

function WaitsCard({ waits }: LockWaits) {
  const [wanted, setWanted] = useState(0);
  const rows = useMemo(() => {
    const cycles = waitsInCycles(waits);
    const all = waits.map((wait, place) => ({ ...wait, place, isInCycle: cycles.has(wait) }));
    return all.sort((one, other) => Number(other.isInCycle) - Number(one.isInCycle));
  }, [waits]);
  if (rows.length === 0) return null;
  const first = wanted < rows.length ? wanted : 0;
  return (
    <>
      {rows[0]?.isInCycle && (
        <Notice tone="danger" title="Owners wait for each other in a cycle">
          The node breaks a deadlock by refusing one of them. If the cycle stays, stop one of its
          holders, and release that lock.
        </Notice>
      )}
      <Card flush title="Who waits for whom" description="The longest wait first.">
        <Table
          label="Who waits for whom"
          columns={COLUMNS}
          rows={rows.slice(first, first + PAGE)}
          rowKey={(row) => row.place}
        />
        <Pager
          after={first || undefined}
          next={first + PAGE < rows.length ? first + PAGE : undefined}
          onPage={(after) => setWanted(Number(after ?? 0))}
        >
          {rows.length > PAGE &&
            `${count(rows.length)}${rows.length < LISTED_MAX ? "" : " or more"} wait`}
        </Pager>
      </Card>
    </>
  );
}

/** Shows nothing while nobody waits. */
export function Waits() {
  const live = useLive<LockWaits>("v1/lock-waits");
  return live.loading ? null : (
    <Loaded live={live}>{({ waits }) => <WaitsCard waits={waits} />}</Loaded>
  );
}
