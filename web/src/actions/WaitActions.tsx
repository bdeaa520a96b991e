/** The commands to a branch that waits: send its signal, or cancel its delayed delivery. */

import { useState } from "preact/hooks";

import {
  type BranchView,
  path,
  post,
  postBecause,
  type Receipt,
  type Transaction,
  useCan,
} from "../api";
import { signalsOf, was } from "../api/calls";
import { parseExact } from "../api/json";
import { Button, Code, Field, Notice } from "../ui";
import { type Action, messageOf, waitingFor } from "./action";
import { ActionDialog } from "./ActionDialog";
import { Choice } from "./forms";
import { openAction, openDialog } from "./open";
import { words } from "./shell";

interface Props {
  transaction: Transaction;
  branch: BranchView;
  onDone?: (() => void) | undefined;
}

function signalled({ status, branch, differs }: Receipt) {
  if (status === "taken") return `The signal is recorded, and ${branch} waits no longer.`;
  if (status === "kept") return `The signal is kept until the turn of ${branch} comes.`;
  if (status === "ignored") {
    return (
      <Notice tone="warn" title="The signal was ignored">
        The wait {branch} does not accept it, and nothing is stored.
      </Notice>
    );
  }
  return (
    <Notice tone="warn" title="This signal had come before">
      {differs ? "The first one had other data, and only it counts." : "It counts once."}
    </Notice>
  );
}

function signalSteps(
  gid: string,
  { name: branch, signals, accept, waiting }: BranchView,
  name: string | undefined,
  text: string,
): Pick<Action, "preview" | "run" | "command"> {
  if (name === undefined) return waitingFor("Choose a signal.");
  let data: unknown;
  try {
    data = text ? parseExact(text) : undefined;
  } catch (error) {
    return waitingFor(`The data is not JSON: ${messageOf(error)}`);
  }
  const body = (
    <>
      <p>
        {waiting ? "The wait" : "The signal is kept. When its turn comes, the wait"} {branch} ends,
        with {signals && "the signal's name and "}the data as its output.{" "}
        {waiting ? "The run goes on." : "The run keeps its place in the queue."}
      </p>
      {accept && (
        <p>
          The signal is ignored unless this holds: <Code text={accept} />
        </p>
      )}
    </>
  );
  return {
    command: () => words("tx signal", [gid, name], { data: text }),
    preview: () => Promise.resolve({ body, warning: "A signal cannot be taken back." }),
    run: async () => signalled(await post(path`v1/transactions/${gid}:signal`, { name, data })),
  };
}

function SignalDialog({ transaction, branch, onDone, onClose }: Props & { onClose: () => void }) {
  const [text, setText] = useState("");
  const names = signalsOf(branch);
  // Of several, none is chosen at first: they may mean the opposite of each other.
  const [name, setName] = useState(names.length === 1 ? names[0] : undefined);
  const action: Action = {
    title: `Send ${name ?? "a signal"} to ${transaction.gid}`,
    confirm: "Send",
    reason: "none",
    onDone,
    ...signalSteps(transaction.gid, branch, name, text.trim()),
  };
  return (
    <ActionDialog action={action} options={`${name} ${text}`} onClose={onClose}>
      {names.length > 1 && (
        <Choice
          legend="Signal"
          options={names.map((one) => [one, one] as const)}
          value={name}
          onChange={setName}
        />
      )}
      <Field label="Data (optional)" hint="JSON. Later branches may use it.">
        <textarea
          class="mono"
          rows={4}
          spellcheck={false}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </Field>
    </ActionDialog>
  );
}

function cancelling({ transaction: { gid }, branch: { name }, onDone }: Props): Action {
  const body = <p>{name} is never delivered. The other branches stay as they are.</p>;
  return {
    title: `Cancel the delivery ${name} of ${gid}`,
    confirm: "Cancel the delivery",
    danger: true,
    reason: "optional",
    onDone,
    command: (reason) => words("tx cancel", [gid, name], { reason }),
    preview: () => Promise.resolve({ body, warning: "This cannot be taken back." }),
    async run(reason) {
      await postBecause(reason, path`v1/transactions/${gid}:cancel`, { branch: name });
      return `${name} is cancelled, and has not left.`;
    },
  };
}

/** Whether the branch waits now for something that a command can end. */
export const canEndWait = ({ waiting, kind }: BranchView): boolean =>
  waiting?.for === "signal" || (waiting?.for === "time" && kind === "deliver");

/** Whether this is a wait of a queued run, for which the node has not kept a signal yet. */
export const canSignalEarly = (transaction: Transaction, branch: BranchView): boolean =>
  !!transaction.queued && signalsOf(branch).length > 0 && !was(transaction, branch, "signal");

/** The button for a branch of which `canEndWait` or `canSignalEarly` holds. */
export function WaitAction({ small, ...props }: Props & { small: boolean }) {
  if (!useCan("write")) return null;
  const { kind, name } = props.branch;
  const names = signalsOf(props.branch);
  const what = names.length > 2 ? `a signal to ${name}` : names.join(" or ");
  const open = () =>
    kind === "deliver"
      ? openAction(cancelling(props))
      : openDialog((close) => <SignalDialog {...props} onClose={close} />);
  return (
    <Button small={small} onClick={open}>
      {kind === "deliver" ? `Cancel ${name}` : `Send ${what}`}
    </Button>
  );
}
