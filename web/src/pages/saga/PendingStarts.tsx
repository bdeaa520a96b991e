/** The open transactions that may still start a version, which is therefore in use. */
import type { SagaRuns } from "../../api";
import { href } from "../../router";
import { Notice, plural } from "../../ui";

export function PendingStarts({ all: { pending_starts: versions = [] } }: { all: SagaRuns }) {
  if (versions.length === 0) return null;
  return (
    <Notice title="Pending starts">
      {versions.map(({ version, transactions: { count, gids = [] } }) => (
        <div key={version} class="saga-gids">
          <span>
            {plural(count, "open transaction")} may still start version {version}.
          </span>
          {gids.map((gid) => (
            <a key={gid} class="mono" href={href("transactions", gid)}>
              {gid}
            </a>
          ))}
        </div>
      ))}
    </Notice>
  );
}
