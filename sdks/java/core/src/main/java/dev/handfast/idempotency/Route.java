package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLDecoder;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.stream.Stream;

/**
 * The requests to which a rule applies.
 *
 * @param method empty for all
 * @param parts the segments of the path, or null for all paths
 */
record Route(String method, List<String> parts) {
  private static final String METHODS =
      "POST|PUT|PATCH|DELETE|COPY|MOVE|LINK|UNLINK|LOCK|UNLOCK|MERGE|MKCOL|PROPPATCH|PURGE";
  private static final String ANY = "{}";
  private static final String REST = "{*}";

  static Route parse(String text) {
    String[] words = (text.startsWith("/") ? " " + text : text + " ").split(" ", 2);
    String path = words[1].strip();
    if (!words[0].isEmpty() && !words[0].matches(METHODS)) {
      throw wrong(text, "`" + words[0] + "` is not a method that changes something, such as POST");
    } else if (path.isEmpty()) {
      return new Route(words[0], null);
    } else if (!path.startsWith("/")) {
      throw wrong(text, "the path must begin with `/`");
    }
    List<String> parts = Stream.of(path.split("/")).map(part -> parsePart(text, part)).toList();
    parts = withoutEmpty(parts);
    if (parts.contains(REST) && parts.indexOf(REST) < parts.size() - 1) {
      throw wrong(text, "nothing can follow `{*rest}`");
    }
    return new Route(words[0], parts);
  }

  private static String parsePart(String route, String part) {
    if (part.startsWith("{") && part.endsWith("}")) {
      return part.charAt(1) == '*' ? REST : ANY;
    } else if (part.matches(":.*|.*[{}?#*<>].*")) {
      throw wrong(route, "`" + part + "` is no pattern here: write `{id}` or `{*rest}`");
    }
    return decode(part).toLowerCase(Locale.ROOT);
  }

  /** Decodes a part of a path. One that is malformed stays as it is. */
  static String decode(String text) {
    try {
      return URLDecoder.decode(text.replace("+", "%2B"), UTF_8);
    } catch (IllegalArgumentException malformed) {
      return text;
    }
  }

  private static IllegalArgumentException wrong(String route, String why) {
    return new IllegalArgumentException("the route `" + route + "` is wrong: " + why);
  }

  /** The parts of a path in lower case, however many slashes are around them. */
  static List<String> segments(String path) {
    return withoutEmpty(List.of(path.toLowerCase(Locale.ROOT).split("/")));
  }

  private static List<String> withoutEmpty(List<String> parts) {
    return parts.stream().filter(part -> !part.isEmpty()).toList();
  }

  /** Many services take {@code /pay/}, {@code //pay} and {@code /Pay} for {@code /pay}. */
  boolean matches(String requestMethod, String decodedPath) {
    List<String> given = segments(decodedPath);
    List<String> withLastSlash = new ArrayList<>(given);
    withLastSlash.add("");
    return takes(requestMethod)
        && (parts == null || covers(given) || (decodedPath.endsWith("/") && covers(withLastSlash)));
  }

  /** Whether it leaves no request to a later route. */
  boolean hides(Route later) {
    return takes(later.method) && (parts == null || (later.parts != null && covers(later.parts)));
  }

  private boolean takes(String otherMethod) {
    return method.isEmpty() || method.equals(otherMethod);
  }

  private boolean covers(List<String> given) {
    for (int at = 0; at < Math.min(parts.size(), given.size()); at++) {
      String part = parts.get(at);
      boolean isOneSegment = !given.get(at).isEmpty() && !given.get(at).equals(REST);
      if (part.equals(REST)) {
        return true;
      } else if (!part.equals(given.get(at)) && !(part.equals(ANY) && isOneSegment)) {
        return false;
      }
    }
    return parts.size() == given.size();
  }
}
