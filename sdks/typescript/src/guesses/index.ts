/**
 * Guesses from source text, SQL patterns and time, on which programs and stored sagas rely. This
 * module gets no new case: give users a way to say what they mean, and name that way in a warning.
 */

export { FROM_CLOCK, hasCurrentDate, markClockDefaults } from "./clock-defaults.js";
export { LockedRows } from "./locked-rows.js";
export { outputForNothing, unmarked } from "./nothing.js";
