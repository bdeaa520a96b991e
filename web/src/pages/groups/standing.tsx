/** How a consumer group is doing, in words. */
import type { ConsumerGroup, GroupSettings } from "../../api";
import { Badge, plural } from "../../ui";

/** With so many parked keys, a group hands out no more events. */
export const PARKED_MAX = 1000;

/** How the streams begin in which a subscription keeps a broker's messages. */
const HELD = "handfast-held:";

/** The workers that have events or wait for some. One that pauses between requests is not seen. */
export function workersOf({ leases = [], waiting = 0 }: ConsumerGroup): number {
  return leases.length + waiting;
}

/** The worst that can be said of a group. */
export function Standing({ group }: { group: ConsumerGroup }) {
  const { trouble, lag, parked = 0, resuming = 0, leases = [], waiting = 0 } = group;
  if (trouble !== undefined)
    return <Badge tone="danger">{group.subscription ? "Blocked" : "Cannot read"}</Badge>;
  if (parked > 0)
    return (
      <Badge tone="danger" icon="pause">
        {plural(parked, "key")} parked
      </Badge>
    );
  if (leases.length > 0) return <Badge tone="info">Working</Badge>;
  if (lag + resuming === 0) return <Badge tone="ok">Up to date</Badge>;
  if (waiting > 0 || group.subscription) return <Badge tone="info">Behind</Badge>;
  return (
    <Badge tone="warn" icon="warning">
      Behind, no worker
    </Badge>
  );
}

/** Says that the node itself is the group's worker. */
export function Kind({ group }: { group: ConsumerGroup }) {
  if (!group.subscription) return null;
  return (
    <Badge icon="inbox" title="The node is its only worker.">
      Subscription
    </Badge>
  );
}

/** The events that are for a group, and their order. */
export function describe({ types = [], prefix, tags = [], key = "stream" }: GroupSettings): string {
  if (prefix?.startsWith(HELD)) return "Messages of a broker that failed or were slow";
  const what = types.length > 0 ? types.join(", ") : "All events";
  const where = prefix ? ` of streams ${prefix}…` : "";
  const tagged = tags.length > 0 ? ` with the tags ${tags.join(", ")}` : "";
  return `${what}${where}${tagged}, in the order of each ${key === "stream" ? key : `tag ${key.tag}…`}`;
}

/** What happens to an event whose handler fails. */
export function policy({ retry, stop_loops }: GroupSettings): string {
  const { attempts = 5, then = "park" } = retry ?? {};
  const loops = stop_loops ? " It stops loops: an event of a loop is parked at once." : "";
  const end = then === "park" ? "its key is parked, and waits for you" : "it is skipped";
  return `An event gets ${plural(attempts, "try", "tries")}. Then ${end}.${loops}`;
}
