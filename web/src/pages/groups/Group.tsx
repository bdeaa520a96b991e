/** One consumer group: how far it is, its failing keys, and its workers. */
import {
  type ConsumerGroup,
  type FailingKey,
  type GroupLease,
  path,
  type SkippedEvent,
  useCan,
  useLive,
} from "../../api";
import { href, setQuery, useRoute } from "../../router";
import {
  Badge,
  Card,
  type Column,
  count,
  duration,
  Empty,
  Loaded,
  Notice,
  PageHeader,
  Pager,
  plural,
  Stat,
  StateBadge,
  Table,
  Time,
} from "../../ui";
import { EventDialog, EventLink, PAGE_ROWS } from "../streams/events";
import { Retry, Skip } from "./actions";
import { describe, Kind, PARKED_MAX, policy, Standing, workersOf } from "./standing";

const KEY: Column<{ key: string }> = {
  title: "Key",
  cell: ({ key }) => <span class="mono">{key}</span>,
};
const EVENT: Column<{ position?: number }> = {
  title: "Event",
  cell: ({ position }) =>
    position === undefined ? "–" : <EventLink position={position}>{count(position)}</EventLink>,
};

const FAILING: Column<FailingKey>[] = [
  KEY,
  {
    title: "State",
    cell: ({ parked_at_ms, retry_in_ms }) =>
      parked_at_ms === undefined ? (
        <Badge tone="info">{retry_in_ms ? `Retry in ${duration(retry_in_ms)}` : "Retrying"}</Badge>
      ) : (
        <span class="row">
          <StateBadge state="parked" />
          <Time ms={parked_at_ms} />
        </span>
      ),
  },
  EVENT,
  { title: "Tries", cell: ({ tries }) => count(tries) },
  { title: "Last failure", cell: ({ reason }) => reason },
];

const LEASES: Column<GroupLease>[] = [
  { title: "Worker", cell: ({ worker }) => <span class="mono">{worker || "–"}</span> },
  { title: "Events left", align: "right", cell: ({ events }) => count(events) },
  { title: "Taken", align: "right", cell: ({ since_ms }) => <Time ms={since_ms} /> },
  { title: "Lease ends in", align: "right", cell: ({ expires_in_ms }) => duration(expires_in_ms) },
];

const SKIPPED: Column<SkippedEvent>[] = [
  KEY,
  EVENT,
  { title: "Why", cell: ({ why }) => why },
  { title: "Skipped", align: "right", cell: ({ at_ms }) => <Time ms={at_ms} /> },
];

function Failing({ group }: { group: ConsumerGroup }) {
  const { after } = useRoute().query;
  const { name, failing = [], next } = group;
  const canOperate = useCan("operate");
  const actions: Column<FailingKey> = {
    title: "",
    align: "right",
    cell: ({ key, position, parked_at_ms }) => (
      <span class="row">
        <Retry group={name} of={key} />
        {parked_at_ms !== undefined && position !== undefined && (
          <Skip group={name} of={key} position={position} />
        )}
      </span>
    ),
  };
  return (
    <Card
      flush
      title="Failing keys"
      description={policy(group.settings)}
      actions={failing.length > 0 && <Retry group={name} />}
    >
      <Table
        label="Failing keys"
        columns={canOperate ? [...FAILING, actions] : FAILING}
        rows={failing}
        rowKey={({ key }) => key}
        empty={<Empty icon="check" title={after ? "No more failing keys" : "No key fails"} />}
      />
      <Pager after={after} next={next} onPage={(after) => setQuery({ after })} />
    </Card>
  );
}

function Troubles({ group }: { group: ConsumerGroup }) {
  const { trouble, subscription, parked = 0, resuming = 0 } = group;
  return (
    <>
      {trouble !== undefined && (
        <Notice
          tone="danger"
          title={subscription ? "The subscription cannot go on" : "The next events cannot be read"}
        >
          {trouble}
        </Notice>
      )}
      {parked >= PARKED_MAX && (
        <Notice tone="danger" title="The group has stopped">
          With {count(PARKED_MAX)} parked keys it hands out no more events.
        </Notice>
      )}
      {!subscription && workersOf(group) === 0 && group.lag + resuming > 0 && (
        <Notice tone="warn" title="No worker is taking events">
          The group goes on when one does. Check that its program runs.
        </Notice>
      )}
    </>
  );
}

function Details({ group }: { group: ConsumerGroup }) {
  const { parked = 0, resuming = 0, leases = [], waiting = 0, skipped = [] } = group;
  return (
    <>
      <Troubles group={group} />
      <div class="stats">
        <Stat
          label="Lag"
          value={count(group.lag)}
          hint={
            group.broker_lag == null
              ? "later events, of any type"
              : `${count(group.broker_lag)} at the broker`
          }
        />
        <Stat
          label="Position"
          value={count(group.position)}
          hint="handled up to here, except failed keys"
        />
        <Stat
          label="Workers"
          value={count(workersOf(group))}
          hint={`${count(leases.length)} busy, ${count(waiting)} waiting`}
        />
        <Stat
          label="Parked keys"
          value={count(parked)}
          tone={parked > 0 ? "danger" : undefined}
          hint={resuming > 0 && `${plural(resuming, "key")} catching up`}
        />
      </div>
      <Failing group={group} />
      {leases.length > 0 && (
        <Card flush title="Busy workers">
          <Table
            label="Busy workers"
            columns={LEASES}
            rows={leases}
            rowKey={({ lease }) => lease}
          />
        </Card>
      )}
      {skipped.length > 0 && (
        <Card flush title="Last skipped events">
          <Table
            label="Last skipped events"
            columns={SKIPPED}
            rows={skipped}
            rowKey={({ position }) => position}
          />
        </Card>
      )}
    </>
  );
}

/** `#/groups/NAME`. */
export function Group({ name }: { name: string }) {
  const live = useLive<ConsumerGroup>(path`v1/groups/${name}`, {
    after: useRoute().query.after,
    limit: PAGE_ROWS,
  });
  const group = live.data;
  return (
    <>
      <PageHeader
        mono
        title={name}
        back={{ href: href("groups"), label: "Groups" }}
        badges={
          group && (
            <>
              <Kind group={group} />
              <Standing group={group} />
            </>
          )
        }
        description={group && describe(group.settings)}
      />
      <Loaded live={live}>{(group) => <Details group={group} />}</Loaded>
      <EventDialog />
    </>
  );
}
