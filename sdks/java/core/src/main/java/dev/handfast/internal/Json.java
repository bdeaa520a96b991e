package dev.handfast.internal;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.AbstractMap;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * JSON as a tree of Map, List, String, Boolean, numbers and null. The protocol does not go through
 * the application's codec, which may be missing, or configured to rename and round.
 *
 * <p>A shaded Jackson would need a module of its own, since relocation would also rewrite the codec
 * for the application's Jackson. It would still need our escapes, because repeated requests are
 * compared as text, and our tree, because fingerprints keep repeated names.
 */
public final class Json {
  /** The deepest nesting that is read or written. */
  public static final int DEPTH_MAX = 256;

  private static final String SHORT_ESCAPES = "\b\f\n\r\t";
  private static final int NUMBER_CHARS_MAX = 1000;
  private static final Pattern NUMBER =
      Pattern.compile("-?(?:0|[1-9][0-9]*)(\\.[0-9]+)?([eE][+-]?[0-9]+)?");

  private final String text;
  private final boolean keepsRepeats;
  private int at;

  /** The fields of an object in their order, also those whose names are repeated. */
  public record Pairs(List<Map.Entry<String, Object>> fields) {}

  private Json(String text, boolean keepsRepeats) {
    this.text = text;
    this.keepsRepeats = keepsRepeats;
  }

  /**
   * Reads one value. A number becomes a Long, BigInteger or BigDecimal, with all its digits.
   *
   * @throws IllegalArgumentException if the text is not JSON
   */
  public static Object parse(String text) {
    return new Json(text, false).whole();
  }

  /** As {@link #parse}, but an object becomes {@link Pairs}. */
  public static Object parseWithPairs(String text) {
    return new Json(text, true).whole();
  }

  private Object whole() {
    Object value = value(0);
    skipBlanks();
    if (at < text.length()) {
      throw malformed();
    }
    return value;
  }

  /** Writes a tree. */
  public static String write(Object tree) {
    StringBuilder out = new StringBuilder();
    write(tree, out, false);
    return out.toString();
  }

  /**
   * Writes a tree as the node does when it counts bytes: a line break or tab has two. {@link
   * #write} must keep its form, because the texts of repeated requests are compared.
   */
  public static String writeShortest(Object tree) {
    StringBuilder out = new StringBuilder();
    write(tree, out, true);
    return out.toString();
  }

  private static void write(Object tree, StringBuilder out, boolean isShortest) {
    String separator = "";
    if (tree instanceof String string) {
      quote(string, out, isShortest);
    } else if (tree instanceof Map<?, ?> map) {
      out.append('{');
      for (Map.Entry<?, ?> entry : map.entrySet()) {
        quote((String) entry.getKey(), out.append(separator), isShortest);
        write(entry.getValue(), out.append(':'), isShortest);
        separator = ",";
      }
      out.append('}');
    } else if (tree instanceof Collection<?> items) {
      out.append('[');
      for (Object item : items) {
        write(item, out.append(separator), isShortest);
        separator = ",";
      }
      out.append(']');
    } else if (tree == null || tree instanceof Boolean || tree instanceof Number) {
      out.append(tree);
    } else {
      throw new IllegalArgumentException(tree.getClass().getName() + " is no JSON value");
    }
  }

  private static void quote(String string, StringBuilder out, boolean isShortest) {
    out.append('"');
    for (int i = 0; i < string.length(); ) {
      int point = string.codePointAt(i);
      i += Character.charCount(point);
      if (point == '"' || point == '\\') {
        out.append('\\').append((char) point);
      } else if (isShortest && point < ' ' && SHORT_ESCAPES.indexOf(point) >= 0) {
        out.append('\\').append("bfnrt".charAt(SHORT_ESCAPES.indexOf(point)));
      } else if (point < ' ' || Character.getType(point) == Character.SURROGATE) {
        // UTF-8 would turn half a surrogate pair into a question mark. The node refuses it.
        out.append("\\u").append(HexFormat.of().toHexDigits((char) point));
      } else {
        out.appendCodePoint(point);
      }
    }
    out.append('"');
  }

  private Object value(int depth) {
    if (depth > DEPTH_MAX) {
      throw malformed();
    }
    if (take("\"")) {
      return restOfString();
    } else if (take("{")) {
      return keepsRepeats ? restOfPairs(depth) : restOfMap(depth);
    } else if (take("[")) {
      return restOfArray(depth);
    } else if (take("true")) {
      return true;
    } else if (take("false")) {
      return false;
    }
    return take("null") ? null : number();
  }

  private Map<String, Object> restOfMap(int depth) {
    Map<String, Object> fields = new LinkedHashMap<>();
    readFields(depth, fields::put);
    return fields;
  }

  private Pairs restOfPairs(int depth) {
    List<Map.Entry<String, Object>> fields = new ArrayList<>();
    readFields(depth, (key, value) -> fields.add(new AbstractMap.SimpleEntry<>(key, value)));
    return new Pairs(fields);
  }

  private void readFields(int depth, BiConsumer<String, Object> add) {
    if (!take("}")) {
      do {
        expect("\"");
        String key = restOfString();
        expect(":");
        add.accept(key, value(depth + 1));
      } while (take(","));
      expect("}");
    }
  }

  private List<Object> restOfArray(int depth) {
    List<Object> items = new ArrayList<>();
    if (!take("]")) {
      do {
        items.add(value(depth + 1));
      } while (take(","));
      expect("]");
    }
    return items;
  }

  private String restOfString() {
    StringBuilder out = new StringBuilder();
    for (char c = next(); c != '"'; c = next()) {
      if (c < ' ') {
        throw malformed();
      }
      out.append(c == '\\' ? escaped() : c);
    }
    return out.toString();
  }

  private char escaped() {
    char c = next();
    if (c == 'u' && at + 4 <= text.length()) {
      at += 4;
      return (char) HexFormat.fromHexDigits(text, at - 4, at);
    }
    int index = "\"\\/bfnrt".indexOf(c);
    if (index < 0) {
      throw malformed();
    }
    return "\"\\/\b\f\n\r\t".charAt(index);
  }

  private Number number() {
    Matcher found = NUMBER.matcher(text).region(at, text.length());
    if (!found.lookingAt() || found.end() - at > NUMBER_CHARS_MAX) {
      throw malformed();
    }
    at = found.end();
    if (found.start(1) >= 0 || found.start(2) >= 0) {
      return new BigDecimal(found.group());
    }
    BigInteger whole = new BigInteger(found.group());
    return whole.bitLength() < Long.SIZE ? (Number) whole.longValue() : whole;
  }

  private char next() {
    if (at == text.length()) {
      throw malformed();
    }
    return text.charAt(at++);
  }

  private void skipBlanks() {
    while (at < text.length() && " \t\r\n".indexOf(text.charAt(at)) >= 0) {
      at++;
    }
  }

  private boolean take(String token) {
    skipBlanks();
    boolean isNext = text.startsWith(token, at);
    at += isNext ? token.length() : 0;
    return isNext;
  }

  private void expect(String token) {
    if (!take(token)) {
      throw malformed();
    }
  }

  private IllegalArgumentException malformed() {
    return new IllegalArgumentException("the text is not valid JSON at character " + at);
  }
}
