import type { QueuedRun } from "../../api";
import { Time, useNow } from "../../ui";
import { AwaitedLocks, LockLinks } from "../locks/AwaitedLocks";

/** What a queued run waits for: "a slot of the key acme, behind import-7". */
export function QueueCause({ queued }: { queued: QueuedRun }) {
  const { locks, key, behind, delayed_until_ms: untilMs } = queued;
  const nowMs = useNow();
  if (untilMs !== undefined && untilMs > nowMs) {
    return (
      <>
        the end of its delay, <Time ms={untilMs} />
      </>
    );
  }
  if (key === undefined) return locks.length > 0 ? <AwaitedLocks queued={queued} /> : <>its turn</>;
  // The API does not say whether a run with a key and locks has its slot already.
  return (
    <>
      a slot of {key === "" ? "its saga" : "the key "}
      {key !== "" && <span class="mono">{key}</span>}
      {locks.length > 0 && (
        <>
          {" "}
          or its locks (<LockLinks names={locks} />)
        </>
      )}
      {behind !== undefined && (
        <>
          , behind <span class="mono">{behind}</span>
        </>
      )}
    </>
  );
}
