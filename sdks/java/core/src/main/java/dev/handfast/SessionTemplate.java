package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The statements of a lease for one resource, split at their placeholders. */
final class SessionTemplate {
  private static final Pattern PLACEHOLDER =
      Pattern.compile("\\{\\{(number|deadline|first|index|second)}}");

  /** What stands for the placeholders. */
  record Values(int number, long deadline, String first, int index, String second) {
    private Object of(String placeholder) {
      return switch (placeholder) {
        case "number" -> number;
        case "deadline" -> deadline;
        case "first" -> first;
        case "index" -> index;
        default -> second;
      };
    }
  }

  private record UnguardedTemplate(
      List<String[]> begin, List<String[]> guard, List<String[]> prepare, List<String[]> decide) {
    static UnguardedTemplate of(JsonObject given) {
      return new UnguardedTemplate(
          split(SessionStatements.beginOf(given)),
          split(given.texts(Wire.UnguardedSession.GUARD)),
          split(given.texts(Wire.UnguardedSession.PREPARE)),
          split(given.texts(Wire.UnguardedSession.DECIDE)));
    }
  }

  final String letter;
  private final SessionStatements whole;
  // Each statement is text, the name of a placeholder, text, and so on.
  private final List<String[]> begin;
  private final List<String[]> prepare;
  private final List<String[]> commit;
  private final List<String[]> rollback;
  private final List<String[]> reset;
  private final List<String[]> decide;
  private final boolean decidesOnlyAlone;
  // It is null where the guard costs nothing.
  private final UnguardedTemplate unguarded;
  private final AtomicBoolean isGuardNeeded = new AtomicBoolean();

  SessionTemplate(JsonObject template) {
    letter = template.text(Wire.SessionTemplate.LETTER);
    whole = SessionStatements.of(template.object(Wire.SessionTemplate.SESSION));
    begin = split(whole.begin());
    prepare = split(whole.prepare());
    commit = split(whole.commit());
    rollback = split(whole.rollback());
    reset = split(whole.reset());
    decidesOnlyAlone = template.texts(Wire.SessionTemplate.DECIDE).isEmpty();
    decide =
        split(
            decidesOnlyAlone
                ? template.texts(Wire.SessionTemplate.DECIDE_ALONE)
                : template.texts(Wire.SessionTemplate.DECIDE));
    JsonObject faster = template.object(Wire.SessionTemplate.UNGUARDED);
    unguarded = faster == null ? null : UnguardedTemplate.of(faster);
  }

  /** Whether it decides a block that joins it first, and has so many sessions in all. */
  boolean mayDecide(int sessions) {
    return !decide.isEmpty() && sessions <= (decidesOnlyAlone ? 1 : 2);
  }

  SessionStatements statements(Values values) {
    return new SessionStatements(
        whole.database(),
        fill(begin, values),
        fill(prepare, values),
        fill(commit, values),
        fill(rollback, values),
        fill(reset, values),
        whole.close(),
        unguarded == null || isGuardNeeded.get() ? null : unguarded(values));
  }

  private SessionStatements.Unguarded unguarded(Values values) {
    return new SessionStatements.Unguarded(
        fill(unguarded.begin, values),
        fill(unguarded.guard, values),
        fill(unguarded.prepare, values),
        isGuardNeeded);
  }

  List<String> decide(Values values, boolean isUnguarded) {
    return fill(isUnguarded ? unguarded.decide : decide, values);
  }

  private static List<String[]> split(List<String> statements) {
    List<String[]> all = new ArrayList<>();
    for (String sql : statements) {
      List<String> parts = new ArrayList<>();
      int from = 0;
      for (Matcher found = PLACEHOLDER.matcher(sql); found.find(); from = found.end()) {
        parts.add(sql.substring(from, found.start()));
        parts.add(found.group(1));
      }
      parts.add(sql.substring(from));
      all.add(parts.toArray(String[]::new));
    }
    return all;
  }

  private static List<String> fill(List<String[]> statements, Values values) {
    List<String> all = new ArrayList<>(statements.size());
    for (String[] parts : statements) {
      StringBuilder sql = new StringBuilder(256).append(parts[0]);
      for (int at = 1; at < parts.length; at += 2) {
        sql.append(values.of(parts[at])).append(parts[at + 1]);
      }
      all.add(sql.toString());
    }
    return all;
  }
}
