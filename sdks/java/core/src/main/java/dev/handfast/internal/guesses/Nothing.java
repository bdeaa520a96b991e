package dev.handfast.internal.guesses;

import dev.handfast.internal.Json;
import dev.handfast.internal.barrier.Outputs;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The output of a step of the type {@code Void}. It depends on the saga's conditions. */
public final class Nothing {
  private static final Pattern NULL = Pattern.compile("\\bnull\\b");
  private static final Pattern ABOUT_STEP =
      Pattern.compile("\\b(?:ran|refused|refusal|response)\\([^)]*\\)");
  private static final Pattern IN_OUTPUTS =
      Pattern.compile("\\boutputs(?:\\.(\\w+)|\\[\\s*[\"']([^\"']+)[\"']\\s*\\])");

  private Nothing() {}

  /** Returns JSON: null, unless a condition would then take the step for one that has not run. */
  public static String outputFor(
      Map<String, Object> step, Collection<Map<String, Object>> branches) {
    if (step.containsKey("for_each")) {
      return "null";
    }
    String start = "(?<![\\w.'\"])" + Pattern.quote((String) step.get("name"));
    Pattern whole = Pattern.compile(start + "(?![\\w.\\[])");
    Pattern emptyTest =
        Pattern.compile(
            start
                + "(?:\\s*[!=]=\\s*\\{\\s*\\}|\\.size\\()|(?:\\{\\s*\\}\\s*[!=]=|size\\()\\s*"
                + whole);
    if (textsOf(branches).anyMatch(emptyTest.asPredicate())) {
      return "{}";
    }
    List<Map<String, Object>> askers =
        branches.stream()
            .filter(branch -> textsOf(branch).anyMatch(NULL.asPredicate().and(whole.asPredicate())))
            .toList();
    boolean isOptional = step.containsKey("if") || "continue".equals(step.get("on_refusal"));
    // Any other step has run, unless the run has aborted, so the question is about its value.
    boolean mayBeLeftOut =
        isOptional || askers.stream().allMatch(branch -> "aborted".equals(branch.get("when")));
    return !askers.isEmpty() && mayBeLeftOut ? Json.write(Outputs.NOTHING) : "null";
  }

  /** Whether an expression compares the step's whole output with null. */
  public static boolean isComparedWithNull(String step, Collection<Map<String, Object>> branches) {
    String output = "(?<![\\w.'\"])" + Pattern.quote(step) + "(?![\\w.\\[])";
    Pattern comparison =
        Pattern.compile(output + "\\s*[!=]=\\s*null\\b|\\bnull\\s*[!=]=\\s*" + output);
    return textsOf(branches).anyMatch(comparison.asPredicate());
  }

  /** Whether a condition could take this step, if it is done, for one that has not run. */
  public static boolean isUnclear(
      Map<String, Object> step, Collection<Map<String, Object>> branches) {
    String name = (String) step.get("name");
    boolean isOptional = step.containsKey("if") || "continue".equals(step.get("on_refusal"));
    String named = "(?<![\\w-])" + Pattern.quote(name) + "(?![\\w-])";
    Pattern question = Pattern.compile("\\b(?:ran|refused)\\([^)]*" + named);
    return isOptional
        && isComparedWithNull(name, branches)
        && !question.matcher(branches.toString()).find();
  }

  /** All strings, with each output under its plain name. */
  private static Stream<String> textsOf(Object tree) {
    if (tree instanceof String text) {
      String aboutOutputs = ABOUT_STEP.matcher(text).replaceAll("");
      return Stream.of(IN_OUTPUTS.matcher(aboutOutputs).replaceAll("$1$2"));
    } else if (tree instanceof Map<?, ?> fields) {
      return textsOf(fields.values());
    }
    return tree instanceof Collection<?> parts
        ? parts.stream().flatMap(Nothing::textsOf)
        : Stream.empty();
  }
}
