// The links from a run to its parent and its restart.

import { RestartAction } from "../../actions";
import { path, type Transaction, useLive } from "../../api";
import { href } from "../../router";
import { shownState, StateBadge } from "../../ui";

function Link({ gid }: { gid: string }) {
  return (
    <a class="mono" href={href("transactions", gid)}>
      {gid}
    </a>
  );
}

function NextTry({ tx, gid }: { tx: Transaction; gid: string }) {
  const { data, error } = useLive<Transaction>(path`v1/transactions/${gid}`);
  return (
    <>
      <p>
        Restarted as <Link gid={gid} /> {data && <StateBadge state={shownState(data)} />}
        {data?.restarted_as && (
          <>
            {" "}
            and again as <Link gid={data.restarted_as} />
          </>
        )}
      </p>
      {error?.status === 404 && !tx.erased && (
        <p>
          The node does not know that try. If the restart was interrupted, repeat it.{" "}
          <RestartAction transaction={tx} />
        </p>
      )}
    </>
  );
}

/** The run whose step has started this one. */
export function Parent({ tx }: { tx: Transaction }) {
  if (!tx.parent) return null;
  return (
    <div>
      <dt>Started by</dt>
      <dd>
        <Link gid={tx.parent} />
      </dd>
    </div>
  );
}

export function Tries({ tx }: { tx: Transaction }) {
  if (!tx.restart_of && !tx.restarted_as) return null;
  return (
    <div>
      <dt>Tries</dt>
      <dd>
        {tx.restart_of && (
          <p>
            Restart of <Link gid={tx.restart_of} />
          </p>
        )}
        {tx.restarted_as && <NextTry tx={tx} gid={tx.restarted_as} />}
      </dd>
    </div>
  );
}
