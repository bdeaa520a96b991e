/** The form in which calls are edited. */

import { useEffect, useState } from "preact/hooks";

import { Field } from "../ui";
import { type Amendment, amendedBranch, amendmentOf, risksOf } from "./amendment";
import { AmendmentChoice, AmendmentForm } from "./AmendmentForm";
import type { Command } from "./command";
import {
  branchOf,
  type Draft,
  type DraftCall,
  type DraftHeader,
  type DraftRules,
  faultOf,
  isSameDraft,
  lossesOf,
  draftOf,
  readBranch,
} from "./draft";
import { Check, Text } from "./forms";
import { messageOf } from "./action";

const ABOUT_CALLS =
  "An edit replaces all calls of the branch. The node never shows the values of headers, so enter them again. A changed call gets a new idempotency key: what the service did under the old one may be done again. Rules for responses and the poll stay.";
const ABOUT_MESSAGES =
  "An edit replaces all messages of the branch. A message keeps its id, so a receiver that has the old one takes the new one for a duplicate.";

const ABOUT_ROWS =
  "This request replaces that of the row, and has the rights of its outbox table. If the field begins empty, the row's text is in the transaction's input.";

const TARGETS = { request: "Method and path", posted: "Path", published: "Destination" };

function BodyField(props: { label: string; call: DraftCall; onChange: (call: DraftCall) => void }) {
  const { label, call, onChange } = props;
  return (
    <Field label={label}>
      <textarea
        class="mono"
        spellcheck={false}
        rows={Math.min(call.body.split("\n").length, 10)}
        value={call.body}
        onInput={(event) => onChange({ ...call, body: event.currentTarget.value })}
      />
    </Field>
  );
}

function CallForm({ call, onChange }: { call: DraftCall; onChange: (call: DraftCall) => void }) {
  const isMessage = call.form !== "request";
  const setHeader = (at: number, header: DraftHeader) =>
    onChange({ ...call, headers: call.headers.with(at, header) });
  return (
    <fieldset class="action-fields">
      <legend class="mono">{call.field}</legend>
      <Text
        label={TARGETS[call.form]}
        value={call.call}
        onInput={(text) => onChange({ ...call, call: text })}
      />
      {call.headers.map((header, at) => (
        <div key={header.name}>
          <Text
            label={`Header ${header.name}`}
            value={header.value}
            disabled={header.isDropped}
            onInput={(value) => setHeader(at, { ...header, value })}
          />
          <Check
            checked={header.isDropped}
            onChange={(isDropped) => setHeader(at, { ...header, isDropped })}
          >
            Drop {header.name}
          </Check>
        </div>
      ))}
      <BodyField
        label={isMessage ? "Message (JSON)" : "Body (JSON, or empty)"}
        call={call}
        onChange={onChange}
      />
    </fieldset>
  );
}

function RulesForm(props: {
  rules: DraftRules;
  isDelivery: boolean;
  onChange: (rules: DraftRules) => void;
}) {
  const { rules, isDelivery, onChange } = props;
  const field = (name: keyof DraftRules, label: string, hint: string) => (
    <Text
      label={label}
      hint={hint}
      value={rules[name]}
      onInput={(text) => onChange({ ...rules, [name]: text })}
    />
  );
  return (
    <>
      {field("if", "Condition (if)", "“false” skips the branch.")}
      {!isDelivery && field("require", "Requirement (require)", "It must be true.")}
      {field("until", "Time (until)", "Such as 2027-01-31T09:00:00Z. A past time means now.")}
      <p class="muted small">
        The branch is stuck because of its conditions or its time. Empty fields and the calls stay
        as they are.
      </p>
    </>
  );
}

function DraftForm({ draft, onChange }: { draft: Draft; onChange: (draft: Draft) => void }) {
  if (draft.rules) {
    return (
      <RulesForm
        rules={draft.rules}
        isDelivery={draft.kind === "deliver"}
        onChange={(rules) => onChange({ ...draft, rules })}
      />
    );
  }
  const [first] = draft.calls;
  if (draft.isOutboxRow && first) {
    return (
      <>
        <BodyField
          label="Request (JSON)"
          call={first}
          onChange={(next) => onChange({ ...draft, calls: [next] })}
        />
        <p class="muted small">{ABOUT_ROWS}</p>
      </>
    );
  }
  const has = (field: string) => draft.calls.some((call) => call.field === field);
  const publishes = draft.calls.some((call) => call.form === "published");
  return (
    <>
      <div class="action-calls">
        {draft.calls.map((call, at) => (
          <CallForm
            key={call.field}
            call={call}
            onChange={(next) => onChange({ ...draft, calls: draft.calls.with(at, next) })}
          />
        ))}
      </div>
      {draft.kind === "deliver" && (
        <Text
          label="Order key"
          value={draft.orderKey}
          onInput={(orderKey) => onChange({ ...draft, orderKey })}
        />
      )}
      {!publishes && (has("undo") || has("cancel")) && (
        <Check
          checked={draft.absentIsUndone}
          onChange={(absentIsUndone) => onChange({ ...draft, absentIsUndone })}
          hint="If the branch had this setting, set it again."
        >
          404 or 410 means that there is nothing to undo.
        </Check>
      )}
      <p class="muted small">{publishes ? ABOUT_MESSAGES : ABOUT_CALLS}</p>
    </>
  );
}

/** A form that begins with the calls of this branch, and its command or why there is none yet. */
export function useDraft(gid: string | undefined, name: string) {
  const key = `${gid}/${name}`;
  const [state, setState] = useState<{
    key?: string;
    original?: Draft;
    draft?: Draft;
    amendment?: Amendment;
    fault?: string;
  }>({});
  useEffect(() => {
    if (gid === undefined) return;
    let isWanted = true;
    const fault = "Only calls and messages can be edited, and this branch has none.";
    readBranch(gid, name).then(
      ({ tx, branch }) => {
        const original = branch && draftOf(gid, branch);
        const hasResponses = !original?.rules && !original?.isOutboxRow;
        const amendment = branch && hasResponses ? amendmentOf(tx, branch) : undefined;
        if (isWanted) setState({ key, original, draft: original, amendment, fault });
      },
      (error: unknown) => isWanted && setState({ key, fault: messageOf(error) }),
    );
    return () => void (isWanted = false);
  }, [gid, name, key]);
  const {
    original,
    draft,
    amendment,
    fault = "Reading the calls…",
  } = state.key === key ? state : {};
  if (!draft) return { command: fault, losses: [] };
  const onChange = (next: Amendment) => setState({ ...state, amendment: next });
  const choice = amendment && <AmendmentChoice amendment={amendment} onChange={onChange} />;
  if (amendment?.kind) {
    const edited = amendedBranch(amendment);
    const command: Command | string =
      typeof edited === "string" ? edited : { verb: "edit", branch: name, edited };
    const form = (
      <>
        {choice}
        <AmendmentForm amendment={amendment} onChange={onChange} />
      </>
    );
    // Without `original`: each branch of a group keeps its calls, so they need not be alike.
    return { command, form, losses: risksOf(amendment) };
  }
  const toChange = draft.rules ? "Change a condition, or give a time." : "Change a call.";
  const unchanged = isSameDraft(draft, original) ? toChange : undefined;
  const command: Command | string = faultOf(draft) ??
    unchanged ?? { verb: "edit", branch: name, edited: branchOf(draft) };
  const form = (
    <>
      {choice}
      <DraftForm draft={draft} onChange={(next) => setState({ ...state, draft: next })} />
    </>
  );
  return { command, original, form, losses: lossesOf(draft) };
}
