package dev.handfast.idempotency;

import java.util.Set;

/** Spring Security's refusals pass the filter as exceptions, and become 401 or 403 outside it. */
final class SpringSecurity {
  private static final Set<String> REFUSALS =
      Set.of(
          "org.springframework.security.access.AccessDeniedException",
          "org.springframework.security.core.AuthenticationException");
  // Causes can form a cycle.
  private static final int CAUSES_MAX = 16;

  private SpringSecurity() {}

  static boolean isRefusal(Throwable failure) {
    Throwable cause = failure;
    for (int depth = 0; cause != null && depth < CAUSES_MAX; depth++) {
      for (Class<?> type = cause.getClass(); type != null; type = type.getSuperclass()) {
        if (REFUSALS.contains(type.getName())) {
          return true;
        }
      }
      cause = cause.getCause();
    }
    return false;
  }
}
