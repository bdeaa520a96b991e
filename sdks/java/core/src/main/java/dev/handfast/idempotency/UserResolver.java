package dev.handfast.idempotency;

import jakarta.servlet.http.HttpServletRequest;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/** Names the user who owns a request's idempotency key. The Spring Boot starter takes a bean. */
@NullMarked
@FunctionalInterface
public interface UserResolver {
  /**
   * Returns the id of the authenticated user, which must be unique across tenants, and the same in
   * a retry. For null or an empty id, the rule's headers tell callers apart.
   */
  @Nullable String userOf(HttpServletRequest request);
}
