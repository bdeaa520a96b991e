/** The queued runs of a saga, in all its versions. */
import { type Overview, type TransactionPage, useLive } from "../../api";
import { useScope } from "../../api/login";
import { Notice } from "../../ui";
import { QueuedRuns, queueHref } from "../overview/QueuedRuns";

/** The overview has the queues of at most this many sagas, and none for a token with a scope. */
const QUEUES_MAX = 100;
const WITHOUT_SAMPLES = { after_ms: Number.MAX_SAFE_INTEGER };

export function Queue({ saga }: { saga: string }) {
  const scope = useScope();
  const queues = useLive<Overview>(scope ? null : "v1/overview", WITHOUT_SAMPLES).data?.queues;
  const queue = queues?.find((one) => one.saga === saga);
  const mayBeOmitted = !queue && (!!scope || queues?.length === QUEUES_MAX);
  const list = useLive<TransactionPage>(mayBeOmitted ? "v1/transactions" : null, {
    state: "queued",
    saga,
    limit: 1,
  });
  if (queue) return <QueuedRuns all={[queue]} />;
  if (!mayBeOmitted || !list.data?.transactions.length) return null;
  return (
    <Notice title="Queued runs">
      Some runs have not begun, and wait their turn. <a href={queueHref(saga)}>List them</a>
    </Notice>
  );
}
