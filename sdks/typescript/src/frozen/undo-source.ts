/** Stored definitions depend on whether an undo's source text takes the step's output. */

/** The start of a function that has no parameter, or only takes fields out of it. */
const PARAMETER_FIELDS = /^[^(){}=]*\(\s*(\{[^{}]*(?:\{[^{}]*\}[^{}]*)*\})?[\s,]*\)/;
/** The start of a function whose only parameter has a name. */
const NAMED_PARAMETER = /^[^(){}=]*?\(?\s*(\w+)\s*(?:\)|=>)/;

/** True unless the source shows that the undo cannot read `output`. */
export function mayTakeOutput(undo: (call: never) => unknown): boolean {
  const source = String(undo);
  const [start, fields] = PARAMETER_FIELDS.exec(source) ?? [];
  if (start === undefined) return true;
  if (fields === undefined) return /\barguments\b|\[native code\]/.test(source);
  return /\boutput\b|\.\.\./.test(fields);
}

/** Whether a function uses its parameter only as in `call.key`, and never for `output`. */
export function readsOnlyOtherFields(source: string): boolean {
  const [start, name] = NAMED_PARAMETER.exec(source) ?? [];
  if (start === undefined) return false;
  const otherUse = new RegExp(String.raw`\b(?:output|arguments|${name}(?!\??\.))\b`);
  return !otherUse.test(source.slice(start.length));
}
