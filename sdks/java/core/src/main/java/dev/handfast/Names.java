package dev.handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.NodeLimits;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.HexFormat;

/** The names that the client makes. */
final class Names {
  private static final SecureRandom RANDOM = new SecureRandom();

  private Names() {}

  /** 26 hexadecimal digits, which leave room in a gid for a token's prefix. */
  static String random() {
    byte[] bytes = new byte[13];
    RANDOM.nextBytes(bytes);
    return HexFormat.of().formatHex(bytes);
  }

  /** It must give the same gid as every other client. */
  static String gidOfTry(String key, int number) {
    if (number == 1) {
      return key;
    }
    String suffix = ":try" + number;
    int room = NodeLimits.NAME_BYTES_MAX - suffix.length();
    if (key.length() <= room) {
      return key + suffix;
    }
    try {
      byte[] digest = MessageDigest.getInstance("SHA-256").digest(key.getBytes(UTF_8));
      String shortened = key.substring(0, 33) + "-" + HexFormat.of().formatHex(digest, 0, 12);
      return shortened.substring(0, Math.min(shortened.length(), room)) + suffix;
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException("every JVM has SHA-256", e);
    }
  }
}
