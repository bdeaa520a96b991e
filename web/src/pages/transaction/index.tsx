// The page of one transaction.

import { CommandLine, TransactionActions } from "../../actions";
import { path, type Transaction, useCan, useLive } from "../../api";
import { href } from "../../router";
import {
  Badge,
  Card,
  Code,
  Empty,
  Json,
  KeyValues,
  Labels,
  Loaded,
  PageHeader,
  shownState,
  StateBadge,
  timestamp,
} from "../../ui";
import { Branches } from "./Branches";
import { branchesOf, decidesWithShards, hasOnlyOutcome } from "./facts";
import { Failures } from "./Failures";
import { History } from "./History";
import { Summary } from "./Summary";
import "./transaction.css";

function About({ tx }: { tx: Transaction }) {
  const begun = tx.timeline?.find((entry) => entry.what === "begun");
  const locks = tx.locks?.map((name) => (
    <a key={name} class="mono" href={href("locks", undefined, { name })}>
      {name}
    </a>
  ));
  return (
    <Card title="Details">
      <KeyValues
        items={[
          ["Gid", <Code text={tx.gid} />],
          ["Saga", tx.saga && <a href={href("sagas", tx.saga.split("@")[0])}>{tx.saga}</a>],
          ["Trace id", tx.trace_id && <Code text={tx.trace_id} />],
          ["Holds locks", locks && <span class="row">{locks}</span>],
          [
            "Protocol",
            decidesWithShards(tx) && `${tx.decide}: its shards may decide without the node`,
          ],
          ["Queue key", tx.queued?.key && <Code text={tx.queued.key} />],
          ["Delayed until", tx.queued?.delayed_until_ms && timestamp(tx.queued.delayed_until_ms)],
          [tx.queued ? "Queued" : "Begun", begun && timestamp(begun.at_ms)],
          ["Decided", !tx.erased && tx.decided_at_ms && timestamp(tx.decided_at_ms)],
          ["Command", <CommandLine words={["tx", "show", tx.gid]} />],
        ]}
      />
    </Card>
  );
}

function Input({ tx }: { tx: Transaction }) {
  const maySee = useCan("operate");
  if (tx.input !== undefined) {
    return (
      <Card title="Input">
        <Json value={tx.input} />
      </Card>
    );
  }
  if (maySee || tx.erased || !branchesOf(tx).some((branch) => branch.calls)) return null;
  return (
    <Card title="Input">
      <p class="muted">Only the role operate sees the input, and the calls with their values.</p>
    </Card>
  );
}

function Unknown({ gid }: { gid: string }) {
  return (
    <Card>
      <Empty title="The node does not know this gid" icon="search">
        <p>The transaction did not commit here, or it ended before the retention period.</p>
        <a href={href("search", undefined, { q: gid })}>Search for it</a>
      </Empty>
    </Card>
  );
}

export function TransactionPage({ gid }: { gid: string }) {
  const live = useLive<Transaction>(path`v1/transactions/${gid}`, undefined, { exact: true });
  const { data, at = 0, refresh } = live;
  return (
    <>
      <PageHeader
        title={gid}
        mono
        back={{ href: href("transactions"), label: "Transactions" }}
        badges={
          data && (
            <>
              <StateBadge state={shownState(data)} />
              {data.stuck && <StateBadge state="stuck" />}
              {data.erased && <Badge>Erased</Badge>}
              <Labels labels={data.labels} />
            </>
          )
        }
        actions={data && <TransactionActions transaction={data} onDone={refresh} />}
      />
      {live.error?.status === 404 ? (
        <Unknown gid={gid} />
      ) : (
        <Loaded live={live}>
          {(tx) => (
            <>
              <Summary tx={tx} />
              {!hasOnlyOutcome(tx) && <Branches key={gid} tx={tx} at={at} onDone={refresh} />}
              <Failures tx={tx} />
              <div class="columns">
                <Input tx={tx} />
                <About tx={tx} />
              </div>
              <History tx={tx} />
            </>
          )}
        </Loaded>
      )}
    </>
  );
}
