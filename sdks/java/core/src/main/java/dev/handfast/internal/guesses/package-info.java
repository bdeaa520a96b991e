/**
 * Guards that guess from names, SQL words, conditions or bytecode. Programs and stored sagas rely
 * on their results, so they get no new case.
 *
 * <p>A new guess may only warn. To refuse, repeat or change data takes a type, a declaration or a
 * stated rule.
 */
package dev.handfast.internal.guesses;
