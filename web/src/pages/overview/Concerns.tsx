import { useState } from "preact/hooks";
import { CommandLine, GroupActions } from "../../actions";
import type { Concern, Overview } from "../../api";
import { href } from "../../router";
import { Badge, Button, Card, count, plural, Time, type Tone } from "../../ui";
import type { IconName } from "../../ui/Icon";
import { runHref, runsHref } from "../flows/address";

/** More than these are shown on demand, so that the rest of the page stays near. */
const SHOWN = 8;

const KINDS: Record<Concern["kind"], [string, Tone, IconName, string]> = {
  mixed: ["Mixed", "danger", "warning", "ended against the decision"],
  stuck: ["Stuck", "danger", "warning", "cannot go on"],
  retrying: ["Retrying", "warn", "undo", "with failing calls"],
  down: ["Down", "danger", "cross", "does not answer"],
  unfit: ["Unfit", "danger", "warning", "cannot take part"],
  loss: ["On hold", "danger", "pause", "A loss of data holds work back"],
  unknown_keys: ["Unknown", "warn", "question", ""],
  parked_keys: ["Parked", "warn", "pause", ""],
  group_blocked: ["Blocked", "danger", "pause", "cannot go on"],
  loop: ["Loop", "danger", "loop", "has stopped a loop"],
  flow_blocked: ["Blocked", "danger", "pause", "cannot go on"],
  overdue_runs: ["Overdue", "danger", "warning", "overdue"],
  looping_runs: ["Looping", "danger", "loop", "looping"],
  damaged: ["Damaged", "danger", "warning", "with damaged records"],
  in_doubt: ["In doubt", "warn", "clock", "has a branch in doubt"],
  failing_runs: ["Failing", "danger", "cross", "failed"],
  overloaded: ["Overloaded", "warn", "clock", "refused as busy"],
  failing_requests: ["Failing", "danger", "cross", "failed"],
  group_behind: ["Behind", "warn", "clock", "is behind"],
  projection_failing: ["Failing", "danger", "cross", "reports an error"],
  projection_silent: ["Silent", "warn", "question", "does not report"],
  projection_behind: ["Behind", "warn", "clock", "is behind"],
};

/** Whether the calls of a saga wait, because it has no workers or too few. */
const isOfWorkers = ({ kind, saga }: Concern) =>
  saga != null && (kind === "down" || kind === "overloaded");

function WorkersTitle({ concern: { kind, saga, count: calls } }: { concern: Concern }) {
  const what = kind === "down" ? `No worker has ${saga}` : `The workers of ${saga} are behind`;
  return <a href={href("workers")}>{`${what}: ${plural(calls, "call waits", "calls wait")}`}</a>;
}

function Title({ concern }: { concern: Concern }) {
  const { kind, filter, resource, group, flow, saga, projection } = concern;
  const says = KINDS[kind][3];
  const many = (thing: string) =>
    `${concern.at_least ? "At least " : ""}${plural(concern.count, thing)}`;
  if (filter) {
    const { state, error } = filter;
    return (
      <a href={href("transactions", undefined, { state, resource, error })}>
        {many("transaction")} {says} at {resource ?? "a wait"}
      </a>
    );
  }
  if (kind === "unknown_keys") {
    const address = href("keys", undefined, { state: "unknown" });
    return <a href={address}>{many("idempotency key")} with an unknown outcome</a>;
  }
  if (kind === "failing_runs") {
    const address = href("transactions", undefined, {
      state: "aborted",
      ...(saga ? { saga } : { resource }),
    });
    const what = saga ? `${many("run")} of saga ${saga}` : many("transaction");
    return <a href={address}>{`${what} ${says}${resource ? ` at ${resource}` : ""}`}</a>;
  }
  if (kind === "in_doubt") {
    const address = href("transactions", undefined, { state: "open", resource });
    return <a href={address}>{`${resource} ${says}`}</a>;
  }
  if (kind === "failing_requests") return <span>{`${many("request")} ${says}`}</span>;
  if (kind === "damaged" || kind === "overloaded")
    return <span>{`${many("transaction")} ${says}`}</span>;
  if (projection) return <a href={href("projections")}>{`Projection ${projection} ${says}`}</a>;
  if (flow) {
    if (kind === "flow_blocked")
      return (
        <a href={href("flows", flow)}>
          Flow {flow} {says}
        </a>
      );
    return (
      <a href={runsHref(flow, says)}>
        {many(`${says} run`)} of flow {flow}
      </a>
    );
  }
  if (group) {
    const text =
      kind === "parked_keys" ? `${many("key")} in group ${group}` : `Group ${group} ${says}`;
    const lag = kind === "group_behind" ? `, with a lag of ${count(concern.count)}` : "";
    return <a href={href("groups", group)}>{text + lag}</a>;
  }
  if (concern.is_outbox) return <span>{`The outbox table of ${resource} is blocked`}</span>;
  return <span>{resource ? `${resource} ${says}` : says}</span>;
}

function exampleHref({ kind, group, flow }: Concern, example: string): string {
  if (flow) return runHref(flow, example);
  if (group) return href("groups", group);
  if (kind !== "unknown_keys") return href("transactions", example);
  const cut = example.indexOf("/");
  return href("keys", undefined, { scope: example.slice(0, cut), key: example.slice(cut + 1) });
}

function Row({ concern, onDone }: { concern: Concern; onDone: () => void }) {
  const { kind, filter, resource, examples, oldest_at_ms: oldest } = concern;
  const [word, tone, icon] = KINDS[kind];
  const more = concern.count - examples.length;
  return (
    <li class="overview-concern">
      <Badge tone={tone} icon={icon}>
        {word}
      </Badge>
      <div class="overview-what">
        <strong>
          {isOfWorkers(concern) ? <WorkersTitle concern={concern} /> : <Title concern={concern} />}
        </strong>
        {kind === "loss" || kind === "unknown_keys" ? (
          <span>{concern.error}</span>
        ) : (
          <code>{concern.error}</code>
        )}
        {(oldest != null || examples.length > 0) && (
          <div class="overview-examples muted small">
            {oldest != null && (
              <span>
                First seen <Time ms={oldest} />
              </span>
            )}
            {examples.map((example) => (
              <a key={example} class="mono" href={exampleHref(concern, example)}>
                {example}
              </a>
            ))}
            {more > 0 && examples.length > 0 && <span>and {count(more)} more</span>}
          </div>
        )}
        {(kind === "down" || kind === "unfit") && resource && !concern.saga && (
          <CommandLine words={["resource", "check", resource]} />
        )}
        {kind === "loss" && <CommandLine words={["loss", "status"]} />}
      </div>
      {filter && <GroupActions filter={filter} onDone={onDone} />}
    </li>
  );
}

/** What is not well, grouped by resource and error, the worst first. */
export function Concerns({ overview, onDone }: { overview: Overview; onDone: () => void }) {
  const [showsAll, setShowsAll] = useState(false);
  const { concerns, concerns_omitted: omitted } = overview;
  if (concerns.length === 0) return null;
  const shown = showsAll ? concerns : concerns.slice(0, SHOWN);
  const key = ({ kind, resource, group, flow, saga, projection, filter, error }: Concern) => {
    // Concerns without a name differ only in their error.
    const which = filter?.error ?? resource ?? group ?? flow ?? saga ?? error;
    return JSON.stringify([kind, resource, saga, projection, which]);
  };
  return (
    <Card title="What is not well" description="By resource and error, the worst first" flush>
      <ul aria-label="What is not well" class="overview-concerns">
        {shown.map((concern) => (
          <Row key={key(concern)} concern={concern} onDone={onDone} />
        ))}
      </ul>
      {shown.length < concerns.length ? (
        <div class="overview-more">
          <Button small onClick={() => setShowsAll(true)}>
            Show {count(concerns.length - shown.length)} more
          </Button>
        </div>
      ) : (
        omitted > 0 && (
          <p class="overview-more muted">{plural(omitted, "smaller group")} not shown.</p>
        )
      )}
    </Card>
  );
}
