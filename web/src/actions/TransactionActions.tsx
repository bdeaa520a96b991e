/** The commands to one transaction. */

import { useState } from "preact/hooks";

import {
  type BranchView,
  type DryRun,
  parseExact,
  publishesTo,
  stringifyJson,
  type Transaction,
  useCan,
} from "../api";
import { Button, Code, Notice, StateBadge } from "../ui";
import { type Action, checkUnchanged, waitingFor } from "./action";
import { ActionDialog } from "./ActionDialog";
import {
  canErase,
  canRestart,
  type RepairVerb,
  sendsCalls,
  verbsOf,
  verbsOfBranch,
} from "./applies";
import { type Command, dryRun, type Ending, give, wordsOf } from "./command";
import { useDraft } from "./DraftForm";
import { EraseAction } from "./Erase";
import { canExtend, ExtendAction } from "./Extend";
import { BranchChoice, Check, EndingChoice, type Options, Text } from "./forms";
import { openDialog } from "./open";
import { Plan } from "./Plan";
import { RescheduleAction } from "./Reschedule";
import { RestartAction } from "./Restart";
import { canEndWait, canSignalEarly, WaitAction } from "./WaitActions";
import { LABELS, mannerOf, MEANINGS, warningsOf } from "./wording";

const TAKEN: Record<RepairVerb, string> = {
  retry: "The calls are being made again",
  edit: "The edit is recorded, and the branch is being retried",
  rerun: "The lost work is being run again",
  resolve: "Your declaration is recorded",
  commit: "Commit is decided",
  abort: "Abort is decided",
};

/** A text in place of the command says what the operator must do first. */
function stepsOf(
  gid: string,
  verb: RepairVerb,
  command: Command | string,
  losses: string[],
): Pick<Action<DryRun>, "preview" | "run" | "command"> {
  if (typeof command === "string") return waitingFor(command);
  return {
    command: (reason) => wordsOf(gid, command, reason),
    async preview() {
      const dry = await dryRun(gid, command);
      return { body: <Plan dry={dry} />, warning: warningsOf(dry.warning, ...losses), seen: dry };
    },
    async run(reason, { seen }) {
      // A timeout may have decided the transaction while the operator was reading.
      await checkUnchanged(async () => {
        const { state, warning } = await dryRun(gid, command);
        return state === seen?.state && warning === seen?.warning;
      });
      const { state } = await give(gid, command, reason);
      return (
        <Notice tone={state === "mixed" ? "warn" : "info"} title={TAKEN[verb]}>
          State when the node answered: <StateBadge state={state} />
        </Notice>
      );
    },
  };
}

/** The declaration with the step's output, or the text that says what is wrong with that. */
function withOutput(command: Command & { verb: "resolve" }, text: string): Command | string {
  try {
    return text.trim() ? { ...command, output: parseExact(text) } : command;
  } catch {
    return "The output is not JSON.";
  }
}

function useResolve(transaction: Transaction, branch: BranchView | undefined) {
  const [output, setOutput] = useState("");
  const [chosen, setChosen] = useState<{ name?: string; outcome?: Ending; anyway?: boolean }>({});
  if (!branch) return { command: "Choose a branch." };
  const { name, state, calls, id, items } = branch;
  const stuck = items?.failures?.filter((one) => one.stuck) ?? [];
  const { outcome, anyway = false } = chosen.name === name ? chosen : {};
  const isUndecidedStep = transaction.outcome === "unknown" && branch.kind === "step" && !items;
  const takesOutput = isUndecidedStep && outcome === "committed";
  const command: Command | string = outcome
    ? withOutput({ verb: "resolve", branch: name, outcome, anyway }, takesOutput ? output : "")
    : "Say what you saw.";
  const form = (
    <>
      <EndingChoice
        branch={branch}
        value={outcome}
        onChange={(next) => setChosen({ name, outcome: next, anyway })}
      >
        {items ? (
          <div class="muted small">
            {anyway
              ? "This declares all items that are left."
              : "This declares the stuck items only."}{" "}
            {stuck.map((one) => (
              <Code key={one.id} text={one.id} />
            ))}
          </div>
        ) : (
          <div class="muted small">
            Its id there: <Code text={id} />
          </div>
        )}
      </EndingChoice>
      {takesOutput && (
        <Text
          label="Output"
          hint="The step's output as JSON, if a later branch uses it."
          value={output}
          onInput={setOutput}
        />
      )}
      {items && (
        <Check
          checked={anyway}
          onChange={(next) => setChosen({ name, outcome, anyway: next })}
          hint="Also those that are not stuck, or were not called yet."
        >
          Declare all items that are left.
        </Check>
      )}
      {state === "in-doubt" && !calls?.length && (
        <Check
          checked={anyway}
          onChange={(next) => setChosen({ name, outcome, anyway: next })}
          hint="If it returns, the branch is ended as you declared. If it had ended the other way before, you must reverse your correction."
        >
          Declare it although the resource may come back.
        </Check>
      )}
    </>
  );
  return { command, form };
}

function useRetry(branch: BranchView | undefined) {
  const [isWanted, setWanted] = useState(false);
  // A published message keeps its id.
  const canBeFresh = !!branch && sendsCalls(branch) && publishesTo(branch) === undefined;
  const freshKey = isWanted && canBeFresh;
  const command: Command = { verb: "retry", branch: branch?.name, freshKey };
  const form = canBeFresh && (
    <Check checked={freshKey} onChange={setWanted} hint="For a service that repeats an old error.">
      Use a new idempotency key.
    </Check>
  );
  return {
    command,
    form,
    losses: freshKey ? ["What the service did under the old key may be done again."] : [],
  };
}

interface Props {
  transaction: Transaction;
  /** Only the commands to the branch of this name. */
  branch?: string;
  onDone?: () => void;
}

function CommandDialog({
  verb,
  transaction,
  branch: only,
  onDone,
  onClose,
}: Props & { verb: RepairVerb; onClose: () => void }) {
  const { gid, branches = [] } = transaction;
  const fitting = branches.filter(
    (one) => (only ?? one.name) === one.name && verbsOfBranch(transaction, one).includes(verb),
  );
  const all = verb === "retry" || verb === "rerun" ? "All" : undefined;
  const first = fitting.find((one) => one.state === "stuck") ?? fitting[0];
  const [name, setName] = useState(all && fitting.length > 1 ? "" : (first?.name ?? ""));
  const branch = fitting.find((one) => one.name === name);
  const {
    command,
    form,
    losses = [],
  }: Options = {
    retry: useRetry(branch),
    edit: useDraft(verb === "edit" ? gid : undefined, name),
    resolve: useResolve(transaction, branch),
    rerun: { command: { verb: "rerun", branch: branch?.name } as const },
    commit: { command: { verb: "commit" } as const },
    abort: { command: { verb: "abort" } as const },
  }[verb];
  const title = `${LABELS[verb]} ${name && `${name} of `}${gid}`;
  const action = { title, ...mannerOf(verb), ...stepsOf(gid, verb, command, losses), onDone };
  return (
    <ActionDialog action={action} options={stringifyJson(command)} onClose={onClose}>
      <p class="muted">{MEANINGS[verb]}</p>
      <BranchChoice
        names={fitting.map((one) => one.name)}
        value={name}
        all={all}
        onChange={setName}
      />
      {form}
    </ActionDialog>
  );
}

/** A button for each command that applies, and that the viewer may give. */
export function TransactionActions(props: Props) {
  const { transaction, branch: name } = props;
  const [canWrite, canOperate] = [useCan("write"), useCan("operate")];
  const branch = transaction.branches?.find((one) => one.name === name);
  const applying =
    name === undefined ? verbsOf(transaction) : branch ? verbsOfBranch(transaction, branch) : [];
  const verbs = applying.filter(
    (verb) => canOperate || (canWrite && ["commit", "abort"].includes(verb)),
  );
  const waits = (transaction.branches ?? []).filter(
    (one) =>
      canWrite &&
      (name ?? one.name) === one.name &&
      (canEndWait(one) || canSignalEarly(transaction, one)),
  );
  const timed = (transaction.branches ?? []).filter(
    (one) => canOperate && (name ?? one.name) === one.name && one.waiting,
  );
  const hasRestart = canOperate && name === undefined && canRestart(transaction);
  const hasExtend = canOperate && name === undefined && canExtend(transaction);
  const hasErase = canOperate && name === undefined && canErase(transaction);
  const hasOther = hasRestart || hasExtend || hasErase;
  if (verbs.length + waits.length + timed.length === 0 && !hasOther) return null;
  return (
    <div class="row" role="group" aria-label={`Actions for ${name ?? transaction.gid}`}>
      {waits.map((one) => (
        <WaitAction key={one.name} {...props} branch={one} small={name !== undefined} />
      ))}
      {timed.map((one) => (
        <RescheduleAction key={one.name} {...props} branch={one} small={name !== undefined} />
      ))}
      {hasExtend && <ExtendAction {...props} />}
      {hasRestart && <RestartAction transaction={transaction} />}
      {verbs.map((verb) => (
        <Button
          key={verb}
          small={name !== undefined}
          title={MEANINGS[verb]}
          onClick={() =>
            openDialog((close) => <CommandDialog {...props} verb={verb} onClose={close} />)
          }
        >
          {LABELS[verb]}
        </Button>
      ))}
      {hasErase && <EraseAction transaction={transaction} />}
    </div>
  );
}
