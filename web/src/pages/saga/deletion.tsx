/** The action that deletes a saga. */
import { type Action, words } from "../../actions";
import { path, request, type SagaLine, type SagaRuns } from "../../api";
import { href, navigate } from "../../router";
import { PendingStarts } from "./PendingStarts";

/** Deletes all versions of the saga `name`. */
export function deletion(name: string): Action {
  const address = path`v1/sagas/${name}`;
  return {
    title: `Delete the saga ${name}`,
    confirm: "Delete",
    danger: true,
    reason: "optional",
    preview: async ({ signal }) => {
      const { versions } = await request<SagaLine>("DELETE", `${address}?dry_run=true`, { signal });
      const runs = await request<SagaRuns>("GET", `${address}/runs`, { signal });
      return {
        body: (
          <>
            <p>These versions are deleted: {versions.join(", ")}. Runs go on and stay readable.</p>
            <PendingStarts all={runs} />
            {runs.pending_starts && <p>A start of a deleted saga is stuck.</p>}
            {runs.unchecked && <p>Not counted: {runs.unchecked.join("; ")}.</p>}
          </>
        ),
        warning: "This cannot be undone, and the version numbers cannot be used again.",
      };
    },
    run: async (reason) => {
      const headers = { "Handfast-Reason": encodeURIComponent(reason) };
      await request("DELETE", address, { headers });
      navigate(href("sagas"), { replace: true });
      // Every page reads again after an action. The page of this saga must be gone by then.
      await new Promise((resolve) => setTimeout(resolve));
      return `The saga ${name} is deleted.`;
    },
    command: (reason) => words("saga rm", [name], { reason }),
  };
}
