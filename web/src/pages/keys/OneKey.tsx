/** One idempotency key: what is known of its request, and what an operator can do. */

import { ActionButton } from "../../actions";
import {
  type IdempotencyKey,
  type KeyAttempt,
  path,
  type StoredResponse,
  useLive,
} from "../../api";
import { href } from "../../router";
import {
  Badge,
  Card,
  Code,
  type Column,
  count,
  duration,
  Json,
  KeyValues,
  Loaded,
  Notice,
  PageHeader,
  StateBadge,
  Table,
  Time,
} from "../../ui";
import { release } from "./release";

function End({ end }: KeyAttempt) {
  if (end === "lease_over") return <StateBadge state="unknown" label="Unknown: its lease ended" />;
  if (end === "released") return <Badge icon="person">Released</Badge>;
  return <StateBadge state={end ?? "running"} />;
}

const RUNS: Column<KeyAttempt>[] = [
  { title: "Run", cell: (run) => `#${run.attempt}` },
  {
    title: "Worker",
    cell: (run) => <span class={run.worker ? "mono" : "muted"}>{run.worker ?? "not named"}</span>,
  },
  { title: "Began", cell: (run) => <Time ms={run.began_at_ms} /> },
  {
    title: "Lasted",
    optional: true,
    cell: (run) => (run.ended_at_ms ? duration(run.ended_at_ms - run.began_at_ms) : "–"),
  },
  {
    title: "End",
    cell: (run) => (
      <>
        <End {...run} /> {run.why}
      </>
    ),
  },
];

function Next({ of: { state, lease_ends_in_ms = 0 } }: { of: IdempotencyKey }) {
  switch (state) {
    case "unknown":
      return (
        <Notice tone="warn" title="The outcome of the request is unknown">
          <p>
            Its work may be done, half done or not begun. Repeats are refused, unless{" "}
            <code>if_unknown</code> lets them run. Find out from the service’s data or log what it
            did.
          </p>
          <p>
            <b>If nothing was done,</b> or you have undone it, release the key. The client’s next
            retry then runs.
          </p>
          <p>
            <b>If it was done,</b> leave the key and tell the client: once the key is forgotten, the
            same request would run again.
          </p>
        </Notice>
      );
    case "running":
      return (
        <Notice title="The request is running">
          It must end, or renew its lease, within {duration(lease_ends_in_ms)}. Otherwise the key
          becomes unknown.
        </Notice>
      );
    case "retry":
      return <Notice title="The request is not done">It runs when it is sent again.</Notice>;
    default:
      return (
        <Notice tone="neutral">
          Later requests with this key get the stored answer, and do not run.
        </Notice>
      );
  }
}

function Answer({ status, headers = {}, body, base64, omitted }: StoredResponse) {
  return (
    <Card title="Stored answer">
      <div class="stack">
        <KeyValues items={[["Status", status], ...Object.entries(headers)]} />
        {omitted && <p class="muted">Its body was too large to be kept.</p>}
        {base64 && <p class="muted">The body is not text, and is shown in Base64.</p>}
        {body && <Code block text={body} />}
      </div>
    </Card>
  );
}

function Details({ of }: { of: IdempotencyKey }) {
  const { scope, changed_at_ms, expires_at_ms, waiting, runs = [], points = [], response } = of;
  return (
    <>
      <Next of={of} />
      <Card>
        <KeyValues
          items={[
            ["Scope", <Code key="scope" text={scope} />],
            ["Changed", <Time key="changed" ms={changed_at_ms} />],
            ["Forgotten", expires_at_ms !== undefined && <Time ms={expires_at_ms} />],
            ["Requests that wait", !!waiting && count(waiting)],
          ]}
        />
      </Card>
      <Card flush title="Runs">
        <Table label="Runs" columns={RUNS} rows={runs} rowKey={(run) => run.attempt} />
      </Card>
      {points.length > 0 && (
        <Card title="Steps that have a result" description="A later run does not do them again.">
          <KeyValues
            items={points.map(({ name, data }) => [name, <Json key={name} value={data} />])}
          />
        </Card>
      )}
      {response && <Answer {...response} />}
    </>
  );
}

export function OneKey({ scope, name }: { scope: string; name: string }) {
  const live = useLive<IdempotencyKey>(path`v1/keys/${scope}/${name}`);
  const { data } = live;
  const canBeReleased = data?.state === "running" || data?.state === "unknown";
  return (
    <>
      <PageHeader
        title={name}
        mono
        back={{ href: href("keys"), label: "Keys" }}
        badges={data && <StateBadge state={data.state} />}
        actions={
          canBeReleased && <ActionButton small={false} label="Release" action={release(data)} />
        }
      />
      <Loaded live={live}>{(key) => <Details of={key} />}</Loaded>
    </>
  );
}
