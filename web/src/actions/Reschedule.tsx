/** The command that moves the time of a wait, or of a delayed delivery. */

import { useState } from "preact/hooks";

import { type BranchView, type DryRun, path, post, type Transaction } from "../api";
import { Button, Notice, StateBadge, timestamp } from "../ui";
import { type Action, waitingFor } from "./action";
import { ActionDialog } from "./ActionDialog";
import { YOUR_REASON } from "./command";
import { Choice, Text } from "./forms";
import { openDialog } from "./open";
import { Plan } from "./Plan";
import { words } from "./shell";
import { warningsOf } from "./wording";

interface Props {
  transaction: Transaction;
  branch: BranchView;
  onDone?: (() => void) | undefined;
}

type Way = "by" | "until" | "now";
type Steps = Pick<Action, "preview" | "run" | "command">;

const UNITS_MS: Record<string, number> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** The node gets a time, so that a request that is sent again does not extend twice. */
function extended(endMs: number, by: string): string | undefined {
  const [, amount, unit = ""] = /^(\d{1,6}) ?([smhd])$/.exec(by) ?? [];
  const unitMs = UNITS_MS[unit];
  return unitMs ? new Date(endMs + Number(amount) * unitMs).toISOString() : undefined;
}

function stepsTo(gid: string, { name, waiting }: BranchView, until: string): Steps {
  const address = path`v1/transactions/${gid}:reschedule`;
  const isNow = until === "now";
  const timesOut = isNow && waiting?.for !== "time";
  return {
    command: (reason) =>
      words("tx reschedule", [gid, name], { now: isNow, until: !isNow && until, reason }),
    async preview() {
      const body = { branch: name, until, reason: YOUR_REASON };
      const dry = await post<DryRun>(address, body, { dry_run: true });
      const risk = timesOut && `The wait times out without its ${waiting?.for}.`;
      return { body: <Plan dry={dry} />, warning: warningsOf(dry.warning, risk) };
    },
    async run(reason) {
      const { state } = await post<Transaction>(address, { branch: name, until, reason });
      return (
        <Notice title="The new time is recorded">
          State when the node answered: <StateBadge state={state} />
        </Notice>
      );
    },
  };
}

function RescheduleDialog({
  transaction,
  branch,
  onDone,
  onClose,
}: Props & { onClose: () => void }) {
  const [way, setWay] = useState<Way>();
  const [texts, setTexts] = useState({ by: "", until: "" });
  const endMs = branch.waiting?.until_ms;
  const [until, need] = {
    by: [endMs && extended(endMs, texts.by.trim()), "Enter a number with s, m, h or d."] as const,
    until: [texts.until.trim(), "Enter the time."] as const,
    now: ["now", ""] as const,
    none: ["", "Choose the new time."] as const,
  }[way ?? "none"];
  const action: Action = {
    title: `Reschedule ${branch.name} of ${transaction.gid}`,
    confirm: "Reschedule",
    danger: until === "now",
    onDone,
    ...(until ? stepsTo(transaction.gid, branch, until) : waitingFor(need)),
  };
  const isDelivery = branch.kind === "deliver" && branch.waiting?.for === "time";
  const ways: [Way, string][] = [
    ["until", "Give it another time"],
    ["now", isDelivery ? "Send it now" : "End the wait now"],
  ];
  if (endMs) ways.unshift(["by", "Extend it"]);
  return (
    <ActionDialog action={action} options={`${way} ${until}`} onClose={onClose}>
      <p class="muted">
        It waits {endMs ? `until ${timestamp(endMs)}` : "without a timeout"}. The transaction's
        deadline does not move.
      </p>
      <Choice legend="New time" options={ways} value={way} onChange={setWay} />
      {way && way !== "now" && (
        <Text
          label={way === "by" ? "Longer by" : "Until"}
          hint={way === "by" ? "Such as 90m or 2d." : "With its zone: 2027-03-01T09:00:00+01:00."}
          value={texts[way]}
          onInput={(text) => setTexts({ ...texts, [way]: text })}
        />
      )}
    </ActionDialog>
  );
}

/** The button for a branch that waits now. */
export function RescheduleAction({ small, ...props }: Props & { small: boolean }) {
  const open = () => openDialog((close) => <RescheduleDialog {...props} onClose={close} />);
  return (
    <Button small={small} title="Extends the wait, or ends it now." onClick={open}>
      Reschedule {props.branch.name}
    </Button>
  );
}
