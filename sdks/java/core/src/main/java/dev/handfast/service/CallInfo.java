package dev.handfast.service;

import org.jspecify.annotations.NullMarked;

/**
 * Describes the call of a function to a {@link CallHook}.
 *
 * @param saga the saga's name; empty for a handler
 * @param step the function's name, or a handler's path
 * @param verb one of do, undo, try, confirm and cancel
 * @param attempt counts from 1; 0 if the call does not say
 * @param traceparent empty if the call has no trace, as is {@code tracestate}
 */
@NullMarked
public record CallInfo(
    String gid,
    String saga,
    String step,
    String verb,
    int attempt,
    String traceparent,
    String tracestate) {}
