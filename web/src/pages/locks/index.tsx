/** The locks that are held. `?name=` shows one. */

import { type Lock, type LockPage, useLive } from "../../api";
import { setQuery, useRoute } from "../../router";
import {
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
import { OneLock } from "./OneLock";
import { Ends, lockHref, LockLink, modeText, Owners } from "./parts";
import { Waits } from "./Waits";

const COLUMNS: Column<Lock>[] = [
  { title: "Lock", cell: ({ name }) => <LockLink name={name} /> },
  { title: "Held by", cell: ({ holders }) => <Owners of={holders} /> },
  { title: "Mode", optional: true, cell: ({ holders: [first] }) => first && modeText(first.mode) },
  { title: "Granted", cell: ({ holders: [first] }) => first && <Time ms={first.granted_at_ms} /> },
  {
    title: "Ends",
    optional: true,
    cell: ({ holders: [first] }) => first && <Ends holder={first} />,
  },
  { title: "Waiting", align: "right", cell: ({ waiting }) => count(waiting) },
];

const CHOICES = [
  { value: "", label: "All" },
  { value: "true", label: "With a queue" },
];

function HeldLocks() {
  const { prefix, contended, after } = useRoute().query;
  const live = useLive<LockPage>("v1/locks", { prefix, contended, after, limit: 50 });
  const empty =
    prefix || contended || after ? (
      <Empty icon="search" title="No held lock matches" />
    ) : (
      <Empty icon="lock" title="No lock is held">
        Take one with <code>handfast lock run NAME -- COMMAND</code>.
      </Empty>
    );
  const filters = (
    <>
      <Segments
        label="Which locks"
        value={contended ?? ""}
        options={CHOICES}
        onChange={(value) => setQuery({ contended: value, after: undefined })}
      />
      <FilterInput
        label="Name begins with"
        value={prefix}
        onChange={(text) => setQuery({ prefix: text, after: undefined })}
      />
    </>
  );
  return (
    <Card flush title="Held locks" actions={filters}>
      <Loaded live={live}>
        {({ locks }) => (
          <Table
            label="Held locks"
            columns={COLUMNS}
            rows={locks}
            rowKey={({ name }) => name}
            rowHref={({ name }) => lockHref(name)}
            empty={empty}
          />
        )}
      </Loaded>
      <Pager after={after} next={live.data?.next} onPage={(next) => setQuery({ after: next })} />
    </Card>
  );
}

export function LocksPage() {
  const route = useRoute();
  const name = route.name ?? route.query.name;
  if (name) return <OneLock name={name} />;
  return (
    <>
      <PageHeader title="Locks" description="Who holds what, and who waits for it." />
      <Waits />
      <HeldLocks />
    </>
  );
}
