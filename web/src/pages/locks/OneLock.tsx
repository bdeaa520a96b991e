/** One lock: its holders, its queue, and who held it before. */

import { ActionButton } from "../../actions";
import {
  type Lock,
  type LockHolder,
  type LockWaiter,
  type PastHolder,
  path,
  useLive,
} from "../../api";
import { href } from "../../router";
import {
  Badge,
  Card,
  type Column,
  count,
  duration,
  Empty,
  Loaded,
  PageHeader,
  Table,
  Time,
} from "../../ui";
import { Ends, modeText, Owner, waitedText } from "./parts";
import { release } from "./release";

const HOLDERS: Column<LockHolder>[] = [
  { title: "Holder", cell: (holder) => <Owner of={holder} /> },
  { title: "Mode", cell: (holder) => modeText(holder.mode) },
  { title: "Granted", cell: (holder) => <Time ms={holder.granted_at_ms} /> },
  { title: "Ends", cell: (holder) => <Ends holder={holder} /> },
  { title: "Fencing token", align: "right", cell: (holder) => String(holder.token) },
];

const QUEUE: Column<LockWaiter & { place: number }>[] = [
  { title: "Waiter", cell: (waiter) => <Owner of={waiter} /> },
  { title: "Mode", cell: (waiter) => modeText(waiter.mode) },
  { title: "Has waited", cell: waitedText },
  { title: "Place", align: "right", cell: (waiter) => waiter.place },
];

function End({ end }: PastHolder) {
  if (end === "released") return <Badge tone="neutral">Released</Badge>;
  if (end === "taken_away")
    return (
      <Badge tone="warn" icon="person">
        Taken away
      </Badge>
    );
  return (
    <Badge tone="warn" icon="warning">
      {end === "lost" ? "Lease lost" : end}
    </Badge>
  );
}

const HISTORY: Column<PastHolder>[] = [
  { title: "Holder", cell: (past) => <Owner of={past} /> },
  {
    title: "End",
    cell: (past) => (
      <>
        <End {...past} /> {past.why}
      </>
    ),
  },
  { title: "Ended", cell: (past) => <Time ms={past.ended_at_ms} /> },
  { title: "Held for", cell: (past) => duration(past.ended_at_ms - past.granted_at_ms) },
  { title: "Fencing token", align: "right", optional: true, cell: (past) => String(past.token) },
];

function Tables({ lock: { holders, waiting, queue = [], history = [] } }: { lock: Lock }) {
  const byToken = ({ token }: { token: number }) => String(token);
  return (
    <>
      <Card flush title="Holders">
        <Table
          label="Holders"
          columns={HOLDERS}
          rows={holders}
          rowKey={byToken}
          empty={<Empty icon="lock" title="Nobody holds this lock" />}
        />
      </Card>
      {waiting > 0 && (
        <Card
          flush
          title="Queue"
          description={waiting > queue.length && `The first ${queue.length} of ${count(waiting)}.`}
        >
          <Table
            label="Queue"
            columns={QUEUE}
            rows={queue.map((waiter, at) => ({ ...waiter, place: at + 1 }))}
            rowKey={({ place }) => place}
          />
        </Card>
      )}
      {history.length > 0 && (
        <Card flush title="Earlier holders">
          <Table label="Earlier holders" columns={HISTORY} rows={history} rowKey={byToken} />
        </Card>
      )}
    </>
  );
}

export function OneLock({ name }: { name: string }) {
  const live = useLive<Lock>(path`v1/locks/${name}`);
  const held = live.data?.holders.length ? live.data : undefined;
  return (
    <>
      <PageHeader
        title={name}
        mono
        back={{ href: href("locks"), label: "Locks" }}
        badges={
          held ? (
            <Badge tone="info" icon="lock">
              Held
            </Badge>
          ) : (
            live.data && <Badge tone="neutral">Free</Badge>
          )
        }
        actions={held && <ActionButton small={false} label="Release" action={release(held)} />}
      />
      <Loaded live={live}>{(lock) => <Tables lock={lock} />}</Loaded>
    </>
  );
}
