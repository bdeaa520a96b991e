/**
 * Guards that guess from names, SQL words, conditions or bytecode. They stay because programs of
 * version 0.4.0 rely on them, and they get no new case.
 *
 * <p>A new guess may only warn. To refuse, repeat or change data takes a type, a declaration or a
 * stated rule.
 */
package dev.handfast.internal.frozen;
