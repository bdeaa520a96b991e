import { Fragment } from "preact";
import type { QueuedRun } from "../../api";
import { LockLink } from "./parts";

export function LockLinks({ names }: { names: string[] }) {
  return (
    <>
      {names.map((name, index) => (
        <Fragment key={name}>
          {index > 0 && ", "}
          <LockLink name={name} />
        </Fragment>
      ))}
    </>
  );
}

/**
 * "the lock seat/A1, which booking-7 holds". The holder is not a link, because it may be the owner
 * of a lease. The lock's page links to a holder that is a transaction.
 */
export function AwaitedLocks({ queued: { locks, behind } }: { queued: QueuedRun }) {
  const isSingle = locks.length === 1;
  return (
    <>
      the {isSingle ? "lock" : "locks"} <LockLinks names={locks} />
      {behind !== undefined && (
        <>
          , {isSingle ? "which" : "of which"} <span class="mono">{behind}</span>{" "}
          {isSingle ? "holds" : "holds one"}
        </>
      )}
    </>
  );
}
