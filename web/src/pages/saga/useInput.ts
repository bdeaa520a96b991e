/** The input of a run, edited in a form or as JSON. */
import { useMemo, useState } from "preact/hooks";
import { stringifyJson } from "../../api";
import { blank, type Draft, type Faults, textAt, valueOf, wholeDraftOf } from "./draft";
import { isObject, type Shape, shapeOf } from "./shape";

const AS_JSON: Shape = { kind: "json", hint: "A JSON object" };

/** The state of the editor. */
export interface Input {
  /** Whether the schema gives a form at all. */
  hasForm: boolean;
  shape: Shape;
  draft: Draft;
  value: unknown;
  /** Why `value` cannot be sent. */
  own: Faults;
  /** What is shown at the fields. */
  shown: Faults;
  show: (faults: Faults) => void;
  edit: (draft: Draft) => void;
  /** Changes between form and JSON, unless that would lose something. */
  showAs: (view: string) => void;
}

/** The editor for an input with this schema. */
export function useInput(schema: unknown): Input {
  const form = useMemo(() => shapeOf(schema), [schema]);
  const hasForm = form.kind === "object";
  const [{ shape, draft }, set] = useState<{ shape: Shape; draft: Draft }>(() =>
    hasForm
      ? { shape: form, draft: blank(form) }
      : { shape: AS_JSON, draft: stringifyJson(form.preset ?? {}, 2) },
  );
  const [shown, show] = useState<Faults>(new Map());
  const own: Faults = new Map();
  const value = valueOf(shape, draft, own);
  if (own.size === 0 && !isObject(value)) own.set("", 'The input must be an object: {"name": …}.');
  const edit = (next: Draft) => {
    set({ shape, draft: next });
    // A message stays while its field is unchanged.
    show(
      new Map([...shown].filter(([at]) => textAt(shape, draft, at) === textAt(shape, next, at))),
    );
  };
  const showAs = (view: string) => {
    const next = view === "json" ? AS_JSON : form;
    if (next === shape) return;
    const unreadable = [...own].filter(([at]) => textAt(shape, draft, at) !== '""');
    if (unreadable.length > 0) return show(new Map(unreadable));
    const same = next === form ? wholeDraftOf(form, value ?? {}) : stringifyJson(value, 2);
    if (same === undefined)
      return show(
        new Map([["", "The form cannot show all of this input. It can be sent as JSON."]]),
      );
    set({ shape: next, draft: same });
    show(new Map());
  };
  return { hasForm, shape, draft, value, own, shown, show, edit, showAs };
}
