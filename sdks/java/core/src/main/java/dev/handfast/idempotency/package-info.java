/** A servlet filter that runs each request with an {@code Idempotency-Key} once. */
package dev.handfast.idempotency;
