/** Finds defaults that come from the clock. A schema does not show a default's function. */

/** More than a year, and no whole number of any unit, so that each part of a time differs. */
const SHIFT_MS = 400 * 86_400_000 + 3_661_001;

/**
 * Runs `work` with an earlier `Date`, which no other code can see because nothing is awaited. A
 * later time would spoil the generators of ids that never go back.
 */
export function inThePast<T>(work: () => T): T {
  const real = Date;
  const began = performance.now();
  // For a default that holds the function `Date.now` itself.
  for (const tick = real.now(); real.now() === tick && performance.now() - began < 2;);
  const now = () => real.now() - SHIFT_MS;
  globalThis.Date = new Proxy(real, {
    construct: (target, given: unknown[], actual) =>
      Reflect.construct(target, given.length > 0 ? given : [now()], actual) as object,
    get: (target, name) => (name === "now" ? now : (Reflect.get(target, name) as unknown)),
  });
  try {
    return work();
  } finally {
    globalThis.Date = real;
  }
}
