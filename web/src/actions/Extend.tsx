/** The command that moves the deadline of a run. */

import { useState } from "preact/hooks";

import { type DryRun, get, path, post, type Transaction } from "../api";
import { Button, Notice, timestamp } from "../ui";
import { type Action, checkUnchanged, waitingFor } from "./action";
import { ActionDialog } from "./ActionDialog";
import { YOUR_REASON } from "./command";
import { Check, Text } from "./forms";
import { openDialog } from "./open";
import { Plan } from "./Plan";
import { words } from "./shell";

interface Props {
  transaction: Transaction;
  onDone?: (() => void) | undefined;
}

type Steps = Pick<Action, "preview" | "run" | "command">;

/** Whether it has a deadline that can still abort it. */
export function canExtend({ outcome, deadline_at_ms, past_no_return }: Transaction): boolean {
  return outcome === "unknown" && deadline_at_ms !== undefined && !past_no_return;
}

function stepsBy({ gid, deadline_at_ms }: Transaction, by: string, outlasts: boolean): Steps {
  const address = path`v1/transactions/${gid}:extend`;
  const bodyWith = (reason: string) => ({ by, reason, outlast_barriers: outlasts });
  return {
    command: (reason) => words("tx extend", [gid], { by, "outlast-barriers": outlasts, reason }),
    async preview() {
      const dry = await post<DryRun>(address, bodyWith(YOUR_REASON), { dry_run: true });
      return { body: <Plan dry={dry} /> };
    },
    async run(reason) {
      // A repeat would move the deadline again.
      await checkUnchanged(async () => {
        const now = await get<Transaction>(path`v1/transactions/${gid}`);
        return now.deadline_at_ms === deadline_at_ms;
      });
      const moved = await post<Transaction>(address, bodyWith(reason));
      return (
        <Notice title="The new deadline is recorded">
          {moved.deadline_at_ms && timestamp(moved.deadline_at_ms)}
        </Notice>
      );
    },
  };
}

function ExtendDialog({ transaction, onDone, onClose }: Props & { onClose: () => void }) {
  const [text, setText] = useState("");
  const [outlasts, setOutlasts] = useState(false);
  const by = text.trim();
  const action: Action = {
    title: `Extend the deadline of ${transaction.gid}`,
    confirm: "Extend",
    onDone,
    ...(by ? stepsBy(transaction, by, outlasts) : waitingFor("Enter the time to add.")),
  };
  return (
    <ActionDialog action={action} options={`${by} ${outlasts}`} onClose={onClose}>
      <p class="muted">
        It aborts at {timestamp(transaction.deadline_at_ms ?? 0)}, unless it is decided before.
      </p>
      <Text label="Longer by" hint="Such as 90m or 3d." value={text} onInput={setText} />
      <Check
        checked={outlasts}
        onChange={setOutlasts}
        hint="Needed beyond 7 days in all. A compensation whose row is pruned undoes nothing."
      >
        The barriers keep their rows that much longer.
      </Check>
    </ActionDialog>
  );
}

/** The button for a run that {@link canExtend}. */
export function ExtendAction(props: Props) {
  const open = () => openDialog((close) => <ExtendDialog {...props} onClose={close} />);
  return (
    <Button title="Moves the deadline, so that the run is not aborted yet." onClick={open}>
      Extend deadline
    </Button>
  );
}
