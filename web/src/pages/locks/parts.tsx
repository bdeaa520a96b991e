/** How holders and waiters of locks are named. */

import type { LockHolder, LockMode, LockWaiter } from "../../api";
import { href } from "../../router";
import { Badge, duration } from "../../ui";

export function lockHref(name: string): string {
  return href("locks", undefined, { name });
}

export function LockLink({ name }: { name: string }) {
  return (
    <a class="mono" href={lockHref(name)}>
      {name}
    </a>
  );
}

export function Owner({ of }: { of: { owner: string; transaction?: boolean } }) {
  if (!of.transaction) return <span class="mono">{of.owner}</span>;
  if (of.owner === "(hidden)") return <span class="muted">a transaction outside your scope</span>;
  return (
    <span>
      <span class="muted">transaction </span>
      <a class="mono" href={href("transactions", of.owner)}>
        {of.owner}
      </a>
    </span>
  );
}

/** The first holders, and how many more there are. */
export function Owners({ of }: { of: readonly LockHolder[] }) {
  if (of.length === 0) return <span class="muted">nobody</span>;
  return (
    <div class="row">
      {of.slice(0, 3).map((holder) => (
        <Owner key={holder.token} of={holder} />
      ))}
      {of.length > 3 && <span class="muted">and {of.length - 3} more</span>}
    </div>
  );
}

export function modeText(mode: LockMode = "exclusive"): string {
  return typeof mode === "string" ? mode : `${mode.permits} of ${mode.of} permits`;
}

/** When the holder's lease ends. */
export function Ends({ holder }: { holder: LockHolder }) {
  if (holder.lost)
    return (
      <Badge tone="warn" title="Nobody gets the lock until its delay is over.">
        Lease lost
      </Badge>
    );
  if (holder.expires_in_ms === undefined) return <>with its transaction</>;
  return (
    <>
      in {duration(holder.expires_in_ms)} <span class="muted">unless renewed</span>
    </>
  );
}

export function waitedText({ waiting_ms }: LockWaiter): string {
  return waiting_ms === undefined ? "its caller is gone" : duration(waiting_ms);
}
