/** Is everything well? What needs a person comes first. */
import { type ClusterStatus, useLive } from "../../api";
import { useScope } from "../../api/login";
import { Loaded, PageHeader } from "../../ui";
import { Queues } from "../workers/Queues";
import { Charts } from "./Charts";
import { Concerns } from "./Concerns";
import { useOverview } from "./history";
import { Nodes } from "./Nodes";
import { BlockedOutboxes, Outboxes } from "./Outboxes";
import { QueuedRuns } from "./QueuedRuns";
import { Resources } from "./Resources";
import { Stages } from "./Stages";
import { Subscriptions } from "./Subscriptions";
import { Suspensions } from "./Suspensions";
import { Verdict } from "./Verdict";
import "./overview.css";

/** The first page. The nodes are shown also while the store is down, and no overview comes. */
export function OverviewPage() {
  const live = useOverview();
  // The nodes and the charts are outside every scope.
  const scope = useScope();
  const nodes = scope ? null : "v1/cluster";
  const cluster = useLive<ClusterStatus>(nodes, undefined, { everyMs: 5000 });
  return (
    <>
      <PageHeader title="Overview" />
      <Loaded live={live}>
        {(overview) => (
          <>
            <Verdict overview={overview} isStale={live.error !== undefined} />
            <BlockedOutboxes all={overview.outboxes ?? []} />
            <Suspensions all={overview.suspensions ?? []} />
            <Concerns overview={overview} onDone={live.refresh} />
            <Stages overview={overview} />
            <QueuedRuns all={overview.queues ?? []} />
            <Outboxes all={overview.outboxes ?? []} />
            <Resources resources={overview.resources} suspensions={overview.suspensions ?? []} />
            {overview.workers && <Queues all={overview.workers} />}
            {overview.subscriptions && <Subscriptions all={overview.subscriptions} />}
            {!scope && <Charts overview={overview} />}
          </>
        )}
      </Loaded>
      {cluster.data && <Nodes cluster={cluster.data} />}
    </>
  );
}
