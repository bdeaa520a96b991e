/** What the API says about brokers and their messages only indirectly. */
import type { BranchView, CallView } from "./types";

/** The kinds of resources that are brokers. */
export const BROKERS = ["kafka", "rabbitmq", "nats"];

/** The topic, subject, queue or stream, if the call publishes a message. */
export function destinationOf({ call }: Pick<CallView, "call">): string | undefined {
  return /^PUBLISH (.*)$/.exec(call)?.[1];
}

/** Where a branch publishes its call with this verb, or else its first. */
export function publishesTo({ calls = [] }: BranchView, verb?: string): string | undefined {
  const call = calls.find((one) => one.verb === verb) ?? calls[0];
  return call && destinationOf(call.sent ?? call);
}
