/** Stored definitions depend on whether an undo's source text takes the step's output. */

/** The start of a function that has no parameter, or only takes fields out of it. */
const PARAMETER_FIELDS = /^[^(){}=]*\(\s*(\{[^{}]*(?:\{[^{}]*\}[^{}]*)*\})?[\s,]*\)/;

/** True unless the source shows that the undo cannot read `output`. */
export function mayTakeOutput(undo: (call: never) => unknown): boolean {
  const source = String(undo);
  const [start, fields] = PARAMETER_FIELDS.exec(source) ?? [];
  if (start === undefined) return true;
  if (fields === undefined) return /\barguments\b|\[native code\]/.test(source);
  return /\boutput\b|\.\.\./.test(fields);
}
