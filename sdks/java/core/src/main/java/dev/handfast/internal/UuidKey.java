package dev.handfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.util.UUID;

/** Derives the UUID of a key, as the node and the other SDKs do. */
public final class UuidKey {
  private UuidKey() {}

  public static String of(String key) {
    byte[] digest = Sha256.of(key.getBytes(UTF_8));
    // Some providers accept only the version 4 and the variant of RFC 9562.
    digest[6] = (byte) (digest[6] & 0x0f | 0x40);
    digest[8] = (byte) (digest[8] & 0x3f | 0x80);
    ByteBuffer halves = ByteBuffer.wrap(digest);
    return new UUID(halves.getLong(), halves.getLong()).toString();
  }
}
