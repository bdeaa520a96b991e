/** What an operator can do about keys whose events fail. */
import { ActionButton } from "../../actions";
import {
  type ConsumerGroup,
  type FailingKey,
  get,
  path,
  post,
  postBecause,
  refreshAll,
  type RetriedKeys,
} from "../../api";
import { count, KeyValues, plural } from "../../ui";

/** A group has at most so many, so one page holds them all. */
const FAILING_MAX = 1000;
const GONE = "This key no longer fails.";

async function failingNow(group: string): Promise<FailingKey[]> {
  return (await get<ConsumerGroup>(path`v1/groups/${group}`, { limit: FAILING_MAX })).failing ?? [];
}

/** Names that begin like a flag must come after `--`. */
function command(verb: string, names: string[], flags: string[] = []): string[] {
  const looksLikeFlag = names.some((name) => name.startsWith("-"));
  return looksLikeFlag
    ? ["group", verb, ...flags, "--", ...names]
    : ["group", verb, ...names, ...flags];
}

function Failure({ failing }: { failing: FailingKey }) {
  return (
    <KeyValues
      items={[
        ["Key", <span class="mono">{failing.key}</span>],
        ["Event", failing.position !== undefined && count(failing.position)],
        ["Last failure", failing.reason],
      ]}
    />
  );
}

/** Tries the events of one key again, or of all. */
export function Retry({ group, of }: { group: string; of?: string }) {
  const preview = async () => {
    const keys = (await failingNow(group)).filter(({ key }) => of === undefined || key === of);
    const [first] = keys;
    if (!first) return { body: null, blocked: of === undefined ? "No key fails now." : GONE };
    const body = (
      <div class="stack">
        <p>
          The workers get the failed{" "}
          {keys.length > 1 ? `events of ${count(keys.length)} keys` : "event"} again, and then the
          later ones. Fix the cause first, or it fails again.
        </p>
        {keys.length === 1 && <Failure failing={first} />}
      </div>
    );
    const loops = keys.some((key) => key.in_loop);
    return { body, warning: loops ? "An event of a loop is passed on, once." : undefined };
  };
  const run = async (reason: string) => {
    const address = path`v1/groups/${group}:retry`;
    const { keys } = await postBecause<RetriedKeys>(reason, address, { key: of });
    return keys === 0
      ? "No key was waiting for a retry."
      : `The events of ${plural(keys, "key")} are tried again.`;
  };
  return (
    <ActionButton
      small={of !== undefined}
      label={of === undefined ? "Retry all" : "Retry"}
      action={{
        title: of === undefined ? `Retry all keys of ${group}` : `Retry ${of}`,
        confirm: "Retry",
        reason: "optional",
        preview,
        run,
        command: (reason) =>
          command(
            "retry",
            of === undefined ? [group] : [group, of],
            reason ? [`--reason=${reason}`] : [],
          ),
        onDone: refreshAll,
      }}
    />
  );
}

/** Skips the event at `position`, and no other for which the key may be parked by then. */
export function Skip({ group, of, position }: { group: string; of: string; position: number }) {
  const preview = async () => {
    const failing = (await failingNow(group)).find(({ key }) => key === of);
    if (failing?.position !== position || failing.parked_at_ms === undefined) {
      return { body: null, blocked: "The key is no longer parked for this event." };
    }
    return {
      body: <Failure failing={failing} />,
      warning:
        "This group will never handle this event. It goes on with the later events of the key.",
    };
  };
  const run = async (reason: string) => {
    await post(path`v1/groups/${group}:skip`, { key: of, position, reason });
    return `Event ${count(position)} is skipped.`;
  };
  return (
    <ActionButton
      small
      label="Skip"
      action={{
        title: `Skip event ${count(position)}`,
        confirm: "Skip the event",
        danger: true,
        preview,
        run,
        command: (reason) =>
          command("skip", [group, of], [`--only=${position}`, `--reason=${reason}`]),
        onDone: refreshAll,
      }}
    />
  );
}
