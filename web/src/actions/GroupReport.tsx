/** The dry run, the progress and the result of a command to a group. */

import type { ComponentChildren } from "preact";

import { href } from "../router";
import { CopyButton, count, Notice, plural } from "../ui";
import type { GroupPlan, GroupResult, Notes } from "./group";
import { cautionOf } from "./wording";

/** The most gids that a list draws. Its button copies all. */
const SHOWN_MAX = 100;

/** A folded list of transactions, each with its note. */
export function Gids({ title, of, open }: { title: string; of: Notes | string[]; open?: boolean }) {
  const rows: string[][] = Array.isArray(of) ? of.map((gid) => [gid]) : [...of];
  if (rows.length === 0) return null;
  return (
    <details class="action-gids" open={open}>
      <summary>
        {title}: {count(rows.length)}
      </summary>
      <ul>
        {rows.slice(0, SHOWN_MAX).map(([gid, note]) => (
          <li key={gid}>
            <a class="mono" href={href("transactions", gid)} target="_blank">
              {gid}
            </a>{" "}
            <span class="muted">{note}</span>
          </li>
        ))}
      </ul>
      <div class="row muted small">
        {rows.length > SHOWN_MAX && `and ${count(rows.length - SHOWN_MAX)} more`}
        <CopyButton
          label="Copy the whole list"
          text={rows.map((row) => row.join("\t")).join("\n")}
        />
      </div>
    </details>
  );
}

function LeftOut({ plan }: { plan: GroupPlan }) {
  return (
    <>
      {Object.entries(plan.leftOut).map(([word, gids]) => (
        <Gids key={word} title={`Left out, because ${cautionOf(word)}`} of={gids} />
      ))}
    </>
  );
}

export function PlanReport({ plan, example }: { plan: GroupPlan; example?: ComponentChildren }) {
  return (
    <>
      {plan.taken.length > 0 && (
        <p>
          The command goes to <strong>{plural(plan.taken.length, "transaction")}</strong>, and to
          none that comes to match later.
        </p>
      )}
      {plan.already > 0 && <p>It is done already for {plural(plan.already, "transaction")}.</p>}
      {Object.entries(plan.gidUses)
        .filter(([, places]) => places.length > 0)
        .map(([saga, places]) => (
          <p key={saga}>
            <span class="mono">{saga}</span> uses the new gid in <code>{places.join(", ")}</code>.
          </p>
        ))}
      {example && (
        <>
          <p class="muted">
            For example, <span class="mono">{plan.taken[0]}</span>:
          </p>
          {example}
        </>
      )}
      <div>
        <Gids title="Would accept it" of={plan.taken} />
        <Gids title="With a warning" of={plan.warnings} />
        <Gids title="Left out" of={plan.refused} open={plan.taken.length === 0} />
        <LeftOut plan={plan} />
      </div>
    </>
  );
}

export function Progress({ plan, result }: { plan: GroupPlan; result?: GroupResult }) {
  const ended = result ? result.taken.length + result.refused.size + result.unknown.size : 0;
  return (
    <label class="action-progress">
      {count(ended)} of {count(plan.taken.length)}
      {!!result?.refused.size && `, ${count(result.refused.size)} refused`}
      {!!result?.unknown.size && `, ${count(result.unknown.size)} unknown`}
      <progress max={plan.taken.length} value={ended} />
    </label>
  );
}

export function ResultReport(props: { plan: GroupPlan; result: GroupResult; makesCalls: boolean }) {
  const { plan, result, makesCalls } = props;
  const { taken, refused, unknown, halted } = result;
  const accepted = new Set(taken);
  const unsent = plan.taken.filter(
    (gid) => !accepted.has(gid) && !refused.has(gid) && !unknown.has(gid),
  );
  return (
    <>
      <Notice
        tone={taken.length === plan.taken.length ? "info" : "warn"}
        title={`${count(taken.length)} of ${plural(plan.taken.length, "transaction")} accepted the command`}
      >
        {makesCalls && taken.length > 0 && (
          <p>The calls that follow from it may still be under way.</p>
        )}
        {unknown.size > 0 && (
          <p>The result of {count(unknown.size)} is unknown. Look at them before you repeat it.</p>
        )}
        {unsent.length > 0 && <p>{halted ? `It stopped early: ${halted}` : "You stopped it."}</p>}
        {plan.isPartial && <p>More transactions match than the dry run looked at.</p>}
        {plan.unchecked && <p>Not checked: {plan.unchecked}.</p>}
      </Notice>
      <div>
        <Gids title="Unknown" of={unknown} open />
        <Gids title="Refused" of={refused} open />
        <Gids title="Accepted, with a new warning" of={result.cautions} open />
        <Gids title="Not sent" of={unsent} />
        <Gids title="Left out by the dry run" of={plan.refused} />
        <LeftOut plan={plan} />
        <Gids title="Accepted" of={taken} />
      </div>
    </>
  );
}
