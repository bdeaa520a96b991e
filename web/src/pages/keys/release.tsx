/** Takes a key away from its run, so that its request can run again. */

import { type Action, checkUnchanged, words } from "../../actions";
import { get, type IdempotencyKey, path, post } from "../../api";
import { plural } from "../../ui";

function Effects({ of: { waiting, points = [] } }: { of: IdempotencyKey }) {
  return (
    <>
      <p>
        {waiting
          ? `One of ${plural(waiting, "waiting request")} runs at once.`
          : "The request runs again when its client sends it again."}{" "}
        The last run can no longer end the key.
      </p>
      {points.length > 0 && (
        <p>
          Steps that have a result are not done again: {points.map(({ name }) => name).join(", ")}.
        </p>
      )}
    </>
  );
}

/** The release of the run that the page shows. It never reaches a later one. */
export function release(shown: IdempotencyKey): Action {
  const { scope, key } = shown;
  const address = path`v1/keys/${scope}/${key}`;
  const attempt = shown.runs?.[0]?.attempt ?? 1;
  const isSame = ({ state, runs }: IdempotencyKey) =>
    state === shown.state && (runs?.[0]?.attempt ?? 1) === attempt;
  return {
    title: `Release ${key}`,
    confirm: "Let it run again",
    danger: true,
    command: (reason) => words("key release", [key], { scope, only: String(attempt), reason }),
    async preview() {
      const now = await get<IdempotencyKey>(address);
      if (!isSame(now))
        return { body: null, blocked: "The key has changed. Close this, and look at it again." };
      const warning =
        now.state === "running"
          ? "The request is still running. Stop its worker first, or the work may be done twice."
          : "Its work may be done, or half done. Release the key only if nothing was done, or you have undone it.";
      return { body: <Effects of={now} />, warning };
    },
    async run(reason) {
      await checkUnchanged(async () => isSame(await get<IdempotencyKey>(address)));
      await post(`${address}:release`, { reason, attempt });
      return "The key is released. Its request can run again.";
    },
  };
}
