/** A dry run in words. */

import type { DryRun, Restarted } from "../api";
import { StateBadge } from "../ui";

function Lines({ title, lines = [] }: { title: string; lines?: string[] }) {
  if (lines.length === 0) return null;
  return (
    <div>
      <dt>{title}</dt>
      {lines.map((line, at) => (
        <dd key={at}>{line}</dd>
      ))}
    </div>
  );
}

/** What a command would record and send. The warning is shown by the dialog. */
export function Plan({ dry }: { dry: DryRun }) {
  return (
    <dl class="action-plan">
      <Lines title="It records" lines={dry.records} />
      <Lines title="At once" lines={dry.effects.length > 0 ? dry.effects : ["no call is sent"]} />
      <Lines title="Later" lines={dry.later} />
      {dry.state && (
        <div>
          <dt>State after it</dt>
          <dd>
            <StateBadge state={dry.state} />
            {dry.effects.length > 0 && <span class="muted"> until the answers come</span>}
          </dd>
        </div>
      )}
    </dl>
  );
}

/** What a restart would begin and cancel. Its cautions are shown by the dialog. */
export function RestartPlan({ dry }: { dry: Restarted }) {
  const condition = dry.already ? ", unless an earlier restart has begun it" : "";
  return (
    <dl class="action-plan">
      <Lines
        title="It begins"
        lines={[`${dry.restarted_as} of ${dry.saga}, with new idempotency keys${condition}`]}
      />
      <Lines title="It cancels" lines={dry.cancelled?.map((name) => `the delivery ${name}`)} />
      <Lines title="New gid in" lines={[...(dry.gid_uses ?? []), "any function in code"]} />
    </dl>
  );
}
