/** Takes a lock away from its holders. */

import { type Action, checkUnchanged, words } from "../../actions";
import { ApiError, get, type Lock, type LockHolder, path, post, type Transaction } from "../../api";
import { duration, plural } from "../../ui";
import { Owners } from "./parts";

/** Whether the holder is a transaction that the node knows, and that has not ended. */
async function isOpenTransaction({ owner, transaction }: LockHolder): Promise<boolean> {
  if (!transaction) return false;
  // It is outside the scope of the token, and may be open.
  if (owner === "(hidden)") return true;
  try {
    const { state } = await get<Transaction>(path`v1/transactions/${owner}`);
    return state !== "committed" && state !== "aborted";
  } catch (error) {
    if (error instanceof ApiError && error.status === 404) return false;
    throw error;
  }
}

function tokensOf({ holders }: Lock): string {
  return holders.map(({ token }) => token).join();
}

function Effects({ lock }: { lock: Lock }) {
  const leases = lock.holders.flatMap((holder) => holder.expires_in_ms ?? []);
  const [next] = lock.queue ?? [];
  return (
    <>
      <div class="row">
        The lock is taken from {plural(lock.holders.length, "holder")}: <Owners of={lock.holders} />
      </div>
      <p>
        {next ? (
          <>
            It goes to <span class="mono">{next.owner}</span> at once.
          </>
        ) : (
          "Nobody waits, so it becomes free."
        )}
      </p>
      {leases.length === lock.holders.length && (
        <p>If nobody renews it, it is free by itself in {duration(Math.max(...leases))}.</p>
      )}
    </>
  );
}

/** The release of the lock as the page shows it. It never reaches a later holder. */
export function release(shown: Lock): Action {
  const address = path`v1/locks/${shown.name}`;
  const token = shown.holders[0]?.token;
  const changed = "The lock's holders have changed. Close this, and look at it again.";
  return {
    title: `Release ${shown.name}`,
    confirm: "Take the lock away",
    danger: true,
    command: (reason) => words("lock release", [shown.name], { only: String(token), reason }),
    async preview() {
      const lock = await get<Lock>(address);
      if (tokensOf(lock) !== tokensOf(shown)) return { body: null, blocked: changed };
      if ((await Promise.all(lock.holders.map(isOpenTransaction))).includes(true)) {
        const blocked =
          "A transaction holds this lock. Finish it instead: others would see partial work.";
        return { body: <Owners of={lock.holders} />, blocked };
      }
      const warning = lock.holders.some((holder) => holder.transaction)
        ? "The node knows no open transaction that holds it. One may be just beginning: wait some minutes, and check its participants first."
        : "Stop the holder first. It notices only at its next renewal, and works on until then.";
      return { body: <Effects lock={lock} />, warning };
    },
    async run(reason) {
      await checkUnchanged(async () => tokensOf(await get<Lock>(address)) === tokensOf(shown));
      await post(`${address}:release`, { reason, token });
      return "The lock is taken away.";
    },
  };
}
