import { SuspensionButton, targetName } from "../../actions";
import type { Suspension } from "../../api";
import { href } from "../../router";
import { Card, StateBadge, Time } from "../../ui";
import "./overview.css";

function targetHref({ saga, resource }: Suspension): string {
  return saga ? href("sagas", saga) : href("transactions", undefined, { state: "open", resource });
}

/** The sagas, steps and resources whose calls wait, each with its reason. */
export function Suspensions({ all }: { all: Suspension[] }) {
  if (all.length === 0) return null;
  return (
    <Card
      title="Suspensions"
      description="These calls wait until an operator resumes them. Deadlines run on."
      flush
    >
      <ul aria-label="Suspensions" class="overview-concerns">
        {all.map((one) => (
          <li key={targetName(one)} class="overview-concern overview-suspension">
            <StateBadge state="suspended" />
            <div class="overview-what">
              <strong>
                <a href={targetHref(one)}>The {targetName(one)}</a>
              </strong>
              {one.reason && <span>{one.reason}</span>}
              <span class="muted small">
                Began <Time ms={one.since_ms} />
              </span>
            </div>
            <div>
              <SuspensionButton target={one} suspensions={all} />
            </div>
          </li>
        ))}
      </ul>
    </Card>
  );
}
