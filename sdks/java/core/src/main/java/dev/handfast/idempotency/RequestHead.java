package dev.handfast.idempotency;

import java.util.List;
import java.util.Locale;
import java.util.function.Function;

/**
 * A request without its body, as it was received.
 *
 * @param root the application's context path
 * @param path the path after the root, still percent-encoded
 * @param headers returns the values for a name in any case
 * @param user the name of the authenticated user, or null
 * @param userIds returns the id that alone identifies the caller under a rule, or null
 */
record RequestHead(
    String method,
    String root,
    String path,
    String query,
    Function<String, List<String>> headers,
    String user,
    Function<KeyRule, String> userIds) {
  RequestHead(
      String method, String root, String path, String query, Function<String, List<String>> all) {
    this(method, root, path, query, all, null, rule -> null);
  }

  List<String> values(String name) {
    return headers.apply(name);
  }

  /** It is empty for a compressed body, which is only bytes. */
  String contentType() {
    List<String> types = values("content-encoding").isEmpty() ? values("content-type") : List.of();
    return types.isEmpty() ? "" : types.get(0);
  }

  String mediaType() {
    return contentType().split(";", 2)[0].strip().toLowerCase(Locale.ROOT);
  }
}
