// One branch in full: its calls with their values, what was answered, and the commands for it.

import { TransactionActions } from "../../actions";
import type { BranchView, Transaction } from "../../api";
import { href } from "../../router";
import { directPredecessors } from "../../ui/graphLayout";
import { clock, Code, duration, Json, KeyValues, timestamp } from "../../ui";
import { type Attempt, isSameAnswer, runsOf } from "./attempts";
import { Calls } from "./Calls";
import {
  attemptCounts,
  bareAnswer,
  branchesOf,
  isFunction,
  isOnAbort,
  outboxOf,
  signalsOf,
  startedSaga,
} from "./facts";
import { FailedItems, sumOf } from "./Items";
import { LongText } from "./LongText";
import { MarkBadge } from "./Mark";
import { waitsFor } from "./next";
import { Sentence } from "./Sentence";

function Attempts({ branch, attempts }: Pick<Props, "branch" | "attempts">) {
  const runs = runsOf(attempts, (one) => JSON.stringify([one.verb, one.result, one.answer]));
  return (
    <ol class="tx-attempts">
      {runs.map((run, index) => {
        const { at, verb, result, mark, took, answer, tries = 1, isEarlier } = run.at(-1) ?? run[0];
        const isRepeated = isSameAnswer(answer, runs[index - 1]?.[0].answer);
        const notes = [
          verb && took !== undefined && duration(took),
          run.length > 1 && `${run.length} times since ${clock(run[0].at)}`,
          tries > 1 && `attempt ${tries}`,
          isEarlier && "by this time",
          isRepeated && "the same answer",
        ];
        return (
          <li key={index}>
            <span class="muted mono small" title={timestamp(at)}>
              {clock(at)}
            </span>
            <div>
              <div class="row">
                {verb && <strong>{verb}</strong>}
                <MarkBadge mark={mark}>{result}</MarkBadge>
                <span class="muted small">{notes.filter(Boolean).join(" · ")}</span>
              </div>
              {answer &&
                !isRepeated &&
                (isFunction(branch) && answer.includes("\n") ? (
                  <Code block text={answer} />
                ) : (
                  <LongText text={bareAnswer(answer)} />
                ))}
            </div>
          </li>
        );
      })}
    </ol>
  );
}

function Facts({ tx, branch }: { tx: Transaction; branch: BranchView }) {
  const order = branchesOf(tx).map(({ name, after = [] }) => ({ id: name, after }));
  const { resource, id, output, output_json: exact, last_answer: answer } = branch;
  const saga = startedSaga(branch);
  const outbox = outboxOf(branch);
  const isInsideNode = saga || outbox;
  const run = saga && (output as { gid?: unknown } | null | undefined)?.gid;
  const first = waitsFor(tx, branch);
  const attempts = attemptCounts(tx, branch)?.replace(" attempts", "") ?? branch.attempts;
  const refusal = branch.refusal ?? (tx.reason?.branch === branch.name ? tx.reason : undefined);
  return (
    <KeyValues
      items={[
        [
          "Resource",
          !isInsideNode && resource && (
            <a href={href("transactions", undefined, { resource })}>{resource}</a>
          ),
        ],
        ["Outbox table of", outbox],
        ["Starts", saga && <a href={href("sagas", saga)}>{saga}</a>],
        ["Run", typeof run === "string" && <a href={href("transactions", run)}>{run}</a>],
        ["Id there", !isInsideNode && !branch.wait && id && <Code text={id} />],
        ["After", directPredecessors(order).get(branch.name)?.join(", ")],
        ["Only if", branch.if && <Code text={branch.if} />],
        ["Requires", branch.require && <Code text={branch.require} />],
        ["No return", branch.no_return && "Once it may be done, nothing aborts the run."],
        ["For each", branch.for_each && <Code text={branch.for_each} />],
        ["Items", sumOf(tx, branch)],
        ["If refused", branch.on_refusal === "continue" && "The run goes on without it."],
        ["Delivered", isOnAbort(branch) && "Only after an abort and its undos."],
        ["Signal", signalsOf(branch).join(" or ") || undefined],
        ["Accepts", branch.accept && <Code text={branch.accept} />],
        ["Waits for", first && <Sentence text={first} />],
        ["Since", branch.waiting && timestamp(branch.waiting.since_ms)],
        ["Until", branch.waiting?.until_ms && timestamp(branch.waiting.until_ms)],
        ["Attempts", attempts === 0 ? undefined : attempts],
        ["Last answer", answer && <Code block text={bareAnswer(answer)} />],
        ["Cure", branch.cure && <Sentence text={branch.cure} />],
        ["Warning", branch.warning && <Sentence text={branch.warning} />],
        [
          "Without output",
          branch.without_output === "continue" && "The earlier steps do not wait for its undo.",
        ],
        [
          "Refusal",
          refusal?.body === undefined ? (
            branch.refusal && <LongText text={bareAnswer(branch.refusal.message)} />
          ) : (
            <Json value={refusal.body} />
          ),
        ],
        [
          "Output",
          exact ? <Code block text={exact} /> : output !== undefined && <Json value={output} />,
        ],
      ]}
    />
  );
}

interface Props {
  tx: Transaction;
  branch: BranchView;
  attempts: readonly Attempt[];
  onDone: () => void;
}

export function BranchDetails({ tx, branch, attempts, onDone }: Props) {
  return (
    <>
      <FailedItems tx={tx} branch={branch} />
      <div class="tx-details">
        <div class="stack">
          <TransactionActions transaction={tx} branch={branch.name} onDone={onDone} />
          <Facts tx={tx} branch={branch} />
          {attempts.length > 0 && <Attempts branch={branch} attempts={attempts} />}
        </div>
        <Calls tx={tx} branch={branch} />
      </div>
    </>
  );
}
