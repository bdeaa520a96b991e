/** The options of commands. */

import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";

import type { BranchView } from "../api";
import { Field } from "../ui";
import type { Command, Ending } from "./command";

/** What the form of a command has come to. */
export interface Options {
  /** A text says what the operator must do first. */
  command: Command | string;
  form?: ComponentChildren;
  /** Warnings beside those of the dry run. */
  losses?: string[];
}

interface CheckProps {
  checked: boolean;
  onChange: (checked: boolean) => void;
  hint?: string;
  children: ComponentChildren;
}

export function Check({ checked, onChange, hint, children }: CheckProps) {
  return (
    <label class="action-choice">
      <input
        type="checkbox"
        checked={checked}
        onChange={(event) => onChange(event.currentTarget.checked)}
      />
      <span>
        {children}
        {hint && <span class="muted small"> {hint}</span>}
      </span>
    </label>
  );
}

export function Text(props: {
  label: string;
  value: string;
  disabled?: boolean;
  hint?: string;
  onInput: (text: string) => void;
}) {
  return (
    <Field label={props.label} hint={props.hint}>
      <input
        type="text"
        class="mono"
        autocomplete="off"
        spellcheck={false}
        disabled={props.disabled}
        value={props.value}
        onInput={(event) => props.onInput(event.currentTarget.value)}
      />
    </Field>
  );
}

interface ChoiceProps<Value> {
  legend: string;
  /** Each value with its label. */
  options: readonly (readonly [Value, string])[];
  value: Value | undefined;
  onChange: (value: Value) => void;
}

export function Choice<Value extends string>({
  legend,
  options,
  value,
  onChange,
}: ChoiceProps<Value>) {
  const group = useId();
  return (
    <fieldset class="action-fields">
      <legend>{legend}</legend>
      {options.map(([option, label]) => (
        <label key={option} class="action-choice">
          <input
            type="radio"
            name={group}
            checked={value === option}
            onChange={() => onChange(option)}
          />
          {label}
        </label>
      ))}
    </fieldset>
  );
}

interface BranchProps {
  names: string[];
  value: string;
  /** The text of the choice of no one branch, if there is such a choice. */
  all?: string | undefined;
  onChange: (name: string) => void;
}

/** Shown only if there is something to choose. */
export function BranchChoice({ names, value, all, onChange }: BranchProps) {
  if (names.length < 2) return null;
  return (
    <Field label="Branch">
      <select value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {all && <option value="">{all}</option>}
        {names.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
    </Field>
  );
}

const ENDINGS = {
  step: {
    committed: "The step is done there",
    aborted: "The step is not done there, or is undone",
  },
  deliver: { committed: "The delivery has arrived", aborted: "It is not to be delivered" },
  prepare: { committed: "It is committed there", aborted: "It is rolled back there" },
};

interface EndingProps {
  branch: Pick<BranchView, "name" | "resource" | "kind">;
  value: Ending | undefined;
  onChange: (ending: Ending) => void;
  children?: ComponentChildren;
}

/** Nothing is chosen at first: the operator must have looked. */
export function EndingChoice({ branch, value, onChange, children }: EndingProps) {
  const group = useId();
  return (
    <fieldset class="action-fields">
      <legend>
        What did you see of {branch.name} at {branch.resource}?
      </legend>
      {children}
      {(["committed", "aborted"] as const).map((ending) => (
        <label key={ending} class="action-choice">
          <input
            type="radio"
            name={group}
            checked={value === ending}
            onChange={() => onChange(ending)}
          />
          {ENDINGS[branch.kind ?? "prepare"][ending]}
        </label>
      ))}
      <p class="muted small">Never guess: a declaration cannot be taken back.</p>
    </fieldset>
  );
}
