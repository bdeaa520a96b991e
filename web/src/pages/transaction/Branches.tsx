// The branches as a graph over a timeline. Each line of the timeline opens to the details.

import { useEffect, useState } from "preact/hooks";
import type { BranchView, Transaction } from "../../api";
import { Button, Card, Empty, Icon } from "../../ui";
import { type Attempt, attemptsOf } from "./attempts";
import { BranchDetails } from "./BranchDetails";
import { BranchGraph } from "./BranchGraph";
import { Countdown } from "./Countdown";
import {
  attemptCounts,
  branchesOf,
  dueVerb,
  isAgainst,
  isOver,
  kindOf,
  placeOf,
  stays,
} from "./facts";
import { sumOf } from "./Items";
import { MarkBadge } from "./Mark";
import { waitsFor } from "./next";
import { scaleOf } from "./scale";
import { standingOf } from "./standing";
import { Axis, endOf, type Frame, Track } from "./Track";

/** With more branches, only this many are listed at first: those in trouble, then the first. */
const LINES = 8;

/** Lower is more urgent. Up to `URGENT`, a person has something to look at. */
function urgency(tx: Transaction, branch: BranchView): number {
  if (branch.state === "stuck" || isAgainst(tx, branch)) return 0;
  if (stays(tx, branch) || (dueVerb(tx, branch) && branch.last_answer)) return 1;
  if (branch.items?.failed) return 1;
  if (tx.reason?.branch === branch.name) return 2;
  return dueVerb(tx, branch) || branch.waiting ? 3 : 4;
}
const URGENT = 1;

function frameOf(tx: Transaction, attempts: readonly Attempt[], at: number): Frame {
  const events = (tx.timeline ?? []).map((entry) => entry.at_ms);
  const isStill =
    isOver(tx) || (tx.state === "mixed" && !branchesOf(tx).some((one) => dueVerb(tx, one)));
  const now = isStill ? undefined : Math.max(at, ...events);
  const times = [
    ...events,
    ...attempts.flatMap((attempt) => [attempt.at, endOf(attempt, now)]),
    ...branchesOf(tx).map((branch) => branch.next_attempt_at_ms),
    tx.decided_at_ms,
    now,
  ];
  return {
    scale: scaleOf(times.filter((time) => time !== undefined)),
    decidedAt: tx.decided_at_ms,
    now,
  };
}

function Note({ tx, branch }: { tx: Transaction; branch: BranchView }) {
  const first = waitsFor(tx, branch);
  if (branch.waiting?.for === "time" && branch.waiting.until_ms) {
    return <Countdown at={branch.waiting.until_ms} />;
  }
  if (first) return <span>waits for {first.replaceAll("`", "")}</span>;
  if (branch.next_attempt_at_ms) {
    return (
      <span>
        again <Countdown at={branch.next_attempt_at_ms} />
      </span>
    );
  }
  const sum = sumOf(tx, branch);
  if (sum) return <span title={sum}>{sum}</span>;
  const attempts = attemptCounts(tx, branch);
  return attempts ? <span title={attempts}>{attempts}</span> : null;
}

interface LineProps {
  tx: Transaction;
  branch: BranchView;
  attempts: readonly Attempt[];
  frame: Frame;
  isOpen: boolean;
  onToggle: () => void;
  onDone: () => void;
}

function Line({ tx, branch, attempts, frame, isOpen, onToggle, onDone }: LineProps) {
  const [label, mark] = standingOf(tx, branch);
  return (
    <li class="tx-branch" aria-label={branch.name}>
      <button
        type="button"
        id={`branch-${branch.name}`}
        class="tx-line"
        aria-expanded={isOpen}
        onClick={onToggle}
      >
        <Icon name="right" />
        <span class="tx-name">
          <strong class="truncate">{branch.name}</strong>{" "}
          <span class="muted small truncate">
            {[
              kindOf(branch),
              placeOf(tx, branch),
              branch.no_return && "no return",
              branch.joined_by && `joined by ${branch.joined_by}`,
            ]
              .filter(Boolean)
              .join(" · ")}
          </span>
        </span>
        <span class="tx-standing">
          <MarkBadge mark={mark}>{label}</MarkBadge>{" "}
          <span class="muted small truncate">
            <Note tx={tx} branch={branch} />
          </span>
        </span>
        <Track frame={frame} attempts={attempts} next={branch.next_attempt_at_ms} />
      </button>
      {isOpen && <BranchDetails tx={tx} branch={branch} attempts={attempts} onDone={onDone} />}
    </li>
  );
}

/** Which lines are listed and open. The most urgent one is open from the start. */
function useLines(tx: Transaction) {
  const branches = branchesOf(tx);
  const ranked = [...branches].sort((a, b) => urgency(tx, a) - urgency(tx, b));
  const [open, setOpen] = useState(() => {
    const first = ranked.slice(0, 1);
    return first
      .filter((one) => branches.length === 1 || urgency(tx, one) <= URGENT)
      .map((one) => one.name);
  });
  const [isAll, setAll] = useState(false);
  const [picked, pick] = useState<string[]>([]);
  useEffect(() => {
    const line = document.getElementById(`branch-${picked[0]}`);
    line?.focus({ preventScroll: true });
    line?.parentElement?.scrollIntoView({ block: "nearest" });
  }, [picked]);
  const listed = new Set([...ranked.slice(0, LINES).map((one) => one.name), ...picked, ...open]);
  return {
    shown: branches.filter((branch) => isAll || listed.has(branch.name)),
    open,
    showAll: () => setAll(true),
    toggle: (name: string) =>
      setOpen(open.includes(name) ? open.filter((one) => one !== name) : [...open, name]),
    pick: (names: string[]) => {
      setOpen(names.length === 1 ? names : []);
      pick(names);
    },
  };
}

/** `at` is the time at which the transaction was read. */
export function Branches({ tx, at, onDone }: { tx: Transaction; at: number; onDone: () => void }) {
  const { shown, open, showAll, toggle, pick } = useLines(tx);
  const all = branchesOf(tx).length;
  if (all === 0) {
    return (
      <Card title="Branches">
        <Empty title="No branches" icon="fork">
          {isOver(tx)
            ? "It ended before its caller added one."
            : "Its caller has not added one yet."}
        </Empty>
      </Card>
    );
  }
  const attempts = new Map(shown.map((branch) => [branch, attemptsOf(tx, branch)]));
  const frame = frameOf(tx, [...attempts.values()].flat(), at);
  return (
    <Card title="Branches" flush>
      <BranchGraph tx={tx} onPick={pick} />
      <div class="tx-line tx-head">
        <span class="muted small">Timeline; long times are drawn shorter</span>
        <Axis frame={frame} />
      </div>
      <ul class="tx-branches">
        {shown.map((branch) => (
          <Line
            key={branch.name}
            tx={tx}
            branch={branch}
            attempts={attempts.get(branch) ?? []}
            frame={frame}
            isOpen={open.includes(branch.name)}
            onToggle={() => toggle(branch.name)}
            onDone={onDone}
          />
        ))}
      </ul>
      {shown.length < all && (
        <div class="pager">
          <span class="muted small">
            {shown.length} of {all} branches, the most urgent among them
          </span>
          <Button small onClick={showAll}>
            Show all branches
          </Button>
        </div>
      )}
    </Card>
  );
}
