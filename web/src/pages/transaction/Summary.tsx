// The top of the page: what is known, why, and what happens next.

import type { AbortReason, BranchView, Transaction } from "../../api";
import { href } from "../../router";
import { Code, Icon, lookOf, shownState, Time } from "../../ui";
import { QueueCause } from "./QueueCause";
import { runsOf } from "./attempts";
import { Countdown } from "./Countdown";
import {
  bareAnswer,
  branchesOf,
  compensationOf,
  dueVerb,
  hasOnlyOutcome,
  isCompensation,
  named,
  nameList,
  splitStack,
  stays,
  isPaused,
} from "./facts";
import { sumOf } from "./Items";
import { LongText } from "./LongText";
import { nextOf } from "./next";
import { Sentence } from "./Sentence";
import { Stages } from "./Stages";
import { Parent, Tries } from "./Tries";
import { verdictOf } from "./verdict";

const TROUBLES_MAX = 3;
const RESTART_HINT =
  "Another try may succeed: use `handfast tx restart`. Starting it anew as well does the work twice.";

function Cure({ text }: { text: string }) {
  return (
    <p class="muted">
      Cure: <Sentence text={text} />
    </p>
  );
}

function Reason({ tx, reason }: { tx: Transaction; reason: AbortReason }) {
  const [message, stack] = splitStack(branchesOf(tx), reason.message);
  return (
    <>
      <p>
        <Sentence
          text={reason.branch ? `Aborted because of ${named(reason.branch)}: ` : "Aborted: "}
        />
        <LongText text={bareAnswer(message)} />
        <span class="muted mono small">[{reason.code}]</span>
      </p>
      {stack && <Code block text={stack} />}
      {reason.cure && !tx.erased && <Cure text={reason.cure} />}
      {reason.retryable && !tx.restarted_as && !tx.erased && tx.state !== "mixed" && (
        <p class="muted">
          <Sentence text={tx.saga ? RESTART_HINT : "The same work may succeed under a new gid."} />
        </p>
      )}
    </>
  );
}

/** Branches that stand alike, with the same answer. */
function Trouble({ tx, branches }: { tx: Transaction; branches: [BranchView, ...BranchView[]] }) {
  const [first] = branches;
  const verb = branches.length > 1 ? "are" : "is";
  const stuck = branches.every(isPaused) ? "paused" : "stuck";
  const how = { stuck, heuristic: "against the decision" }[first.state as string];
  const repeated = dueVerb(tx, first) === "poll" ? "being polled" : "being retried";
  const stands = `${verb} ${how ?? repeated}`;
  const subject = isCompensation(dueVerb(tx, first))
    ? `The ${compensationOf(tx, branches)}`
    : nameList(branches);
  const notCalled = first.not_called;
  const [answer, stack] = splitStack([first], first.last_answer ?? "");
  const lead = first.state === "heuristic" ? "Found" : "Last answer";
  return (
    <>
      <p>
        <strong>
          <Sentence
            text={`${subject} ${stands}${first.resource && ` at ${named(first.resource)}`}.`}
          />
        </strong>{" "}
        {notCalled ? "It cannot be called" : lead}:{" "}
        <LongText text={notCalled ?? bareAnswer(answer)} />
        {first.state === "stuck" && (
          <a
            class="small nowrap"
            href={href("transactions", undefined, { state: "stuck", resource: first.resource })}
          >
            All that are stuck there
          </a>
        )}
      </p>
      {stack && <Code block text={stack} />}
      {branches.length === 1 && first.items && <p class="muted">It has {sumOf(tx, first)}.</p>}
      {first.cure && <Cure text={first.cure} />}
    </>
  );
}

/** The branches whose last answer holds the transaction up, those that need a person first. */
function troublesOf(tx: Transaction): [BranchView, ...BranchView[]][] {
  const order = ["heuristic", "stuck", "in-doubt", "working"];
  const key = (one: BranchView) =>
    `${order.indexOf(one.state)} ${one.resource} ${dueVerb(tx, one)} ${one.last_answer}`;
  const troubled = branchesOf(tx).filter(
    (one) => order.includes(one.state) && one.last_answer && !stays(tx, one),
  );
  return runsOf(
    troubled.sort((a, b) => key(a).localeCompare(key(b))),
    key,
  );
}

function Why({ tx }: { tx: Transaction }) {
  const troubles = troublesOf(tx);
  const asked = tx.asking?.last_answer;
  if (!tx.queued && !tx.reason && !asked && troubles.length === 0) return null;
  const others = troubles.slice(TROUBLES_MAX).flat();
  return (
    <div>
      <dt>Why</dt>
      <dd>
        {tx.queued && (
          <p>
            It was queued <Time ms={tx.queued.since_ms} />, and waits for{" "}
            <QueueCause queued={tx.queued} />.
          </p>
        )}
        {troubles.slice(0, TROUBLES_MAX).map((branches) => (
          <Trouble key={branches[0].name} tx={tx} branches={branches} />
        ))}
        {others.length > 0 && (
          <p>
            <Sentence text={`See below for ${nameList(others)}.`} />
          </p>
        )}
        {asked && (
          <p>
            <strong>Its caller's service has not said whether to commit.</strong> Last answer:{" "}
            <LongText text={bareAnswer(asked)} />
          </p>
        )}
        {tx.reason && <Reason tx={tx} reason={tx.reason} />}
      </dd>
    </div>
  );
}

function Next({ tx }: { tx: Transaction }) {
  const lines = nextOf(tx);
  if (lines.length === 0) return null;
  return (
    <div>
      <dt>Next</dt>
      <dd>
        {lines.map(({ text, at }) => (
          <p key={text}>
            <Sentence text={text} />
            {at !== undefined && " "}
            {at !== undefined && <Countdown at={at} />}.
          </p>
        ))}
      </dd>
    </div>
  );
}

function Warnings({ tx }: { tx: Transaction }) {
  const warned = branchesOf(tx).filter((branch) => branch.warning);
  const refused = branchesOf(tx).flatMap(({ refusal }) => refusal ?? []);
  if (warned.length + refused.length === 0) return null;
  return (
    <div>
      <dt>Note</dt>
      <dd>
        {refused.map(({ branch = "", message }) => (
          <p key={branch}>
            <Sentence text={`${named(branch)} was refused, and the run went on: `} />
            <LongText text={bareAnswer(message)} />
          </p>
        ))}
        {runsOf(warned, (branch) => branch.warning).map((alike) => (
          <p key={alike[0].name}>
            <Sentence text={`${nameList(alike)}: ${alike[0].warning}.`} />
          </p>
        ))}
      </dd>
    </div>
  );
}

export function Summary({ tx }: { tx: Transaction }) {
  const [headline, detail] = verdictOf(tx);
  const isLeft = tx.state === "aborted" && branchesOf(tx).some((one) => stays(tx, one));
  const look = lookOf(tx.stuck || isLeft ? "stuck" : shownState(tx));
  return (
    <section class={`card tx-summary tone-${isLeft ? "warn" : look.tone}`} aria-label="Summary">
      <div class="tx-verdict">
        <span class="tx-verdict-icon">
          <Icon name={look.icon} />
        </span>
        <div role="status">
          <h2>
            {headline}
            {tx.stuck && " It needs a person."}
          </h2>
          <p>
            <Sentence text={detail} />
          </p>
        </div>
      </div>
      <dl class="tx-facts">
        <Parent tx={tx} />
        <Tries tx={tx} />
        <Why tx={tx} />
        {!hasOnlyOutcome(tx) && <Next tx={tx} />}
        <Warnings tx={tx} />
      </dl>
      {!tx.erased && <Stages tx={tx} />}
    </section>
  );
}
