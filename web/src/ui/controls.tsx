/** Buttons and fields. Inputs, selects and text areas are plain elements inside a `Field`. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

const TYPING_PAUSE_MS = 250;

interface ButtonProps {
  kind?: "primary" | "danger" | "quiet";
  type?: "button" | "submit";
  small?: boolean;
  disabled?: boolean;
  /** Its work is under way. It keeps the focus, and ignores clicks. */
  busy?: boolean;
  title?: string;
  "aria-label"?: string;
  "aria-expanded"?: boolean;
  onClick?: (event: MouseEvent) => unknown;
  children: ComponentChildren;
}

/** A button. */
export function Button({ kind, small, busy, type = "button", onClick, ...rest }: ButtonProps) {
  return (
    <button
      {...rest}
      type={type}
      class={`button ${kind ?? ""} ${small ? "small" : ""}`}
      aria-disabled={busy || undefined}
      onClick={(event) => (busy ? event.preventDefault() : onClick?.(event))}
    />
  );
}

interface FieldProps {
  label: ComponentChildren;
  hint?: ComponentChildren;
  error?: ComponentChildren;
  children: ComponentChildren;
}

/** Names the one control inside it. */
export function Field({ label, hint, error, children }: FieldProps) {
  return (
    <div class="field">
      <label>
        <span class="field-label">{label}</span>
        {children}
      </label>
      {hint && <div class="muted small">{hint}</div>}
      {error && (
        <div class="field-error small" role="alert">
          {error}
        </div>
      )}
    </div>
  );
}

interface FilterProps {
  label: string;
  value?: string;
  placeholder?: string;
  onChange: (value: string) => void;
}

/** A field that narrows a list. It reports when the typing pauses. */
export function FilterInput({ label, value = "", placeholder, onChange }: FilterProps) {
  const [text, setText] = useState(value);
  const timer = useRef<number | undefined>(undefined);
  useEffect(() => setText(value), [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  const type = (typed: string) => {
    setText(typed);
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => onChange(typed), TYPING_PAUSE_MS);
  };
  return (
    <input
      type="search"
      class="filter"
      aria-label={label}
      placeholder={placeholder ?? label}
      spellcheck={false}
      value={text}
      onInput={(event) => type(event.currentTarget.value)}
    />
  );
}

interface SegmentsProps {
  label: string;
  value: string;
  options: readonly { value: string; label: ComponentChildren }[];
  onChange: (value: string) => void;
}

/** One choice among a few, all in view. */
export function Segments({ label, value, options, onChange }: SegmentsProps) {
  return (
    <div class="segments" role="group" aria-label={label}>
      {options.map((option) => (
        <button
          type="button"
          key={option.value}
          aria-pressed={option.value === value}
          onClick={() => onChange(option.value)}
        >
          {option.label}
        </button>
      ))}
    </div>
  );
}
