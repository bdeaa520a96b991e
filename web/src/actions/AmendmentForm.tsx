/** The form of an edit that keeps the calls. */

import type { Responses } from "../api";
import type { Amendment, AmendmentKind } from "./amendment";
import { Choice, Text } from "./forms";

interface Props {
  amendment: Amendment;
  onChange: (amendment: Amendment) => void;
}

function meaningsOf(verb: string): [keyof Responses, string][] {
  const canAbort = ["do", "try", "poll"].includes(verb);
  const refused: [keyof Responses, string] = [
    "refused",
    "Refused: nothing was done, and nothing will be",
  ];
  return [
    ["done", "Done: it has succeeded, or nothing is left to do"],
    // Any other call would stay stuck.
    ...(canAbort ? [refused] : []),
    ["retry", "Unknown: retry it"],
    ["in_progress", "In progress: ask again"],
  ];
}

/** Chooses between an edit of the calls and the edits that keep them. */
export function AmendmentChoice({ amendment, onChange }: Props) {
  const { offered, kind, lastStatus } = amendment;
  const labels: Record<AmendmentKind | "calls", string> = {
    calls: "Replace the calls",
    rule: `Add a rule for ${lastStatus ?? "a response"}`,
    poll: "Poll another address",
    continue: "Undo the earlier steps without waiting for this one",
  };
  return (
    <Choice
      legend="Change"
      options={(["calls", ...offered] as const).map((one) => [one, labels[one]] as const)}
      value={kind ?? "calls"}
      onChange={(next) => onChange({ ...amendment, kind: next === "calls" ? undefined : next })}
    />
  );
}

export function AmendmentForm({ amendment, onChange }: Props) {
  const { kind, verb } = amendment;
  return (
    <>
      {kind === "rule" && (
        <>
          <Text
            label={`Response to the ${verb === "deliver" ? "delivery" : verb}`}
            hint="A status, a class such as 4xx, or a condition such as body.state == 'failed'."
            value={amendment.rule}
            onInput={(rule) => onChange({ ...amendment, rule })}
          />
          <Choice
            legend="Meaning"
            options={meaningsOf(verb)}
            value={amendment.meaning}
            onChange={(meaning) => onChange({ ...amendment, meaning })}
          />
        </>
      )}
      {kind === "poll" && (
        <Text
          label="Request of each poll"
          hint={`Such as GET /jobs/{{${amendment.name}.id}}.`}
          value={amendment.pollCall}
          onInput={(pollCall) => onChange({ ...amendment, pollCall })}
        />
      )}
      <p class="muted small">
        The calls stay, with their idempotency keys. For later runs, change the definition too.
      </p>
    </>
  );
}
