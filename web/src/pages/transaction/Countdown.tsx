import { duration, timestamp, useNow } from "../../ui";

/** The time until `at`. A time that has passed is "now": the node is about to act. */
export function Countdown({ at }: { at: number }) {
  const seconds = Math.ceil((at - useNow()) / 1000);
  let text = seconds > 0 ? `in ${duration(seconds * 1000)}` : "now";
  if (seconds > 60 && seconds < 3600) text += ` ${seconds % 60} s`;
  return (
    <strong class="tx-countdown" title={timestamp(at)}>
      {text}
    </strong>
  );
}
