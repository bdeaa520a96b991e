package dev.handfast.internal.frozen;

import java.util.regex.Pattern;

/** Guesses which session variables choose a tenant, unless the application has named them. */
public final class TenantNames {
  private static final Pattern WORDS =
      Pattern.compile(
          "(?i)search_path|schema|role|authorization|tenant|company|customer|account"
              + "|workspace|shard|organi[sz]ation|(?<![a-z])org");

  private TenantNames() {}

  public static boolean suggestsTenant(String variable) {
    return WORDS.matcher(variable).find();
  }
}
