package dev.handfast.service;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.time.Duration;
import java.time.Instant;
import java.util.HexFormat;
import java.util.List;
import java.util.Objects;
import java.util.StringJoiner;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;

/** Checks the header {@code Handfast-Signature}. */
final class Signature {
  private static final int SECRET_BYTES_MIN = 16;
  private static final String ALGORITHM = "HmacSHA256";
  private static final Pattern HEADER = Pattern.compile("t=(\\d{1,15}),v1=(\\p{XDigit}{64})");

  /** What a variable without a value leaves behind. HMAC takes a key of zeros for the empty key. */
  private static final Pattern UNSET =
      Pattern.compile(
          "^(\\x00*|\\$\\{.*}|\\$\\(.*\\)|\\{\\{.*}}|\\$[A-Z][A-Z\\d_]*|%[A-Z][A-Z\\d_]*%)$"
              + "|\\$\\{[A-Z][A-Z\\d_]*}",
          Pattern.DOTALL);

  private Signature() {}

  /** Returns at least one key. A blank secret or a placeholder would let anybody sign. */
  static List<SecretKeySpec> keys(List<String> secrets) {
    for (String secret : secrets) {
      if (secret == null || secret.getBytes(UTF_8).length < SECRET_BYTES_MIN) {
        throw new IllegalArgumentException(
            "a signing secret needs at least 16 bytes: check that its variable is set");
      }
    }
    List<String> usable =
        secrets.stream().filter(secret -> !UNSET.matcher(secret.strip()).find()).toList();
    if (usable.isEmpty()) {
      throw new IllegalArgumentException(
          "the signing secret is blank or a placeholder: set its variable");
    } else if (usable.size() < secrets.size()) {
      System.getLogger("dev.handfast")
          .log(
              System.Logger.Level.WARNING,
              "a signing secret is blank or a placeholder, and is left out: set its variable");
    }
    return usable.stream().map(one -> new SecretKeySpec(one.getBytes(UTF_8), ALGORITHM)).toList();
  }

  /** Returns what is wrong with the request's signature, or null. */
  static String check(
      Handler.Request request, byte[] body, List<SecretKeySpec> keys, Duration tolerance) {
    Matcher parts = HEADER.matcher(header(request, "Signature"));
    if (!parts.matches()) {
      return "`Handfast-Signature` is missing, or is not `t=` seconds `,v1=` 64 digits.";
    }
    long apart = Math.abs(Instant.now().getEpochSecond() - Long.parseLong(parts.group(1)));
    if (apart > tolerance.toSeconds()) {
      return "The call was signed " + apart + " s from now.";
    }
    StringJoiner lines = new StringJoiner("\n");
    lines.add(parts.group(1)).add(request.method()).add(request.target());
    for (String name : List.of("Transaction", "Branch", "Call", "Attempt")) {
      lines.add(header(request, name));
    }
    try {
      lines.add(HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(body)));
      byte[] received = HexFormat.of().parseHex(parts.group(2));
      for (SecretKeySpec key : keys) {
        Mac mac = Mac.getInstance(ALGORITHM);
        mac.init(key);
        if (MessageDigest.isEqual(mac.doFinal(lines.toString().getBytes(UTF_8)), received)) {
          return null;
        }
      }
    } catch (GeneralSecurityException e) {
      throw new IllegalStateException("every Java platform has HMAC and SHA-256", e);
    }
    return "The signature does not fit the request.";
  }

  private static String header(Handler.Request request, String name) {
    return Objects.requireNonNullElse(request.headers().apply("Handfast-" + name), "");
  }
}
