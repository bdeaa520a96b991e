import type { Overview } from "../../api";
import { clock, Icon, plural, type Tone } from "../../ui";
import type { IconName } from "../../ui/Icon";

const VERDICTS: Record<Overview["verdict"], [Tone, IconName, string]> = {
  well: ["ok", "check", "All is well"],
  watch: ["warn", "clock", "Not all is well, and Handfast keeps trying"],
  act: ["danger", "warning", "Something needs a person"],
};

function summary({ counts, concerns, resources, suspensions = [], unchecked }: Overview): string {
  const total = (...kinds: string[]) =>
    concerns.filter(({ kind }) => kinds.includes(kind)).reduce((sum, one) => sum + one.count, 0);
  const many = (wanted: string) => concerns.filter(({ kind }) => kind === wanted).length;
  const withoutWorker = concerns.filter(({ kind, saga }) => kind === "down" && saga);
  const up = resources.filter(({ resource }) => resource.health === "up").length;
  const part = (value: number, one: string, many: string) =>
    value > 0 ? [plural(value, one, many)] : [];
  const parts = [
    ...part(counts.stuck, "transaction waits for you", "transactions wait for you"),
    ...part(counts.retrying, "transaction keeps retrying", "transactions keep retrying"),
    ...part(total("unknown_keys"), "key is unknown", "keys are unknown"),
    ...part(total("parked_keys"), "key is parked", "keys are parked"),
    ...part(total("overdue_runs"), "run is overdue", "runs are overdue"),
    ...part(total("looping_runs"), "run is looping", "runs are looping"),
    ...part(total("failing_runs"), "transaction has failed", "transactions have failed"),
    ...part(total("failing_requests"), "request has failed", "requests have failed"),
    ...part(many("group_behind"), "group is behind", "groups are behind"),
    ...part(withoutWorker.length, "saga has no worker", "sagas have no worker"),
    ...part(suspensions.length, "suspension holds calls back", "suspensions hold calls back"),
    ...(concerns.some(({ kind }) => kind === "loss") ? ["a loss holds work back"] : []),
    ...(concerns.length + unchecked.length === 0 ? ["Nothing is stuck or keeps failing"] : []),
    `${up} of ${plural(resources.length, "resource")} up`,
    ...unchecked.map((what) => `not checked: ${what}`),
  ];
  return parts.join(" · ");
}

/** The answer in one line. An old answer is no answer: it never says that all is well. */
export function Verdict({ overview, isStale }: { overview: Overview; isStale: boolean }) {
  const [tone, icon, title]: [Tone, IconName, string] = isStale
    ? ["warn", "question", "It is not known whether all is well"]
    : VERDICTS[overview.verdict];
  return (
    <div class={`overview-verdict tone-${tone}`}>
      <span class="overview-mark">
        <Icon name={icon} />
      </span>
      <div>
        <h2 aria-live="polite">{title}</h2>
        <p>
          {isStale ? `This page shows the state at ${clock(overview.at_ms)}.` : summary(overview)}
        </p>
      </div>
    </div>
  );
}
