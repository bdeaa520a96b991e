package dev.handfast.spring;

import java.util.Collection;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import org.apache.commons.logging.LogFactory;

/**
 * The settings of a connection that choose a tenant. Any other variable may change from one call to
 * the next, as a time or a request's id does.
 */
final class TenantVariables {
  private static final Pattern BUILT_IN =
      Pattern.compile("(?i)['\"]?(use|search_path|schema|role|(session_)?authorization)(?![\\w.])");
  private static final Pattern QUOTES_AND_PREFIX = Pattern.compile("['\"`@]");

  /** It is null if the application has not set the property. */
  private final List<String> declared;

  private final Set<Class<?>> warnedWrappers = ConcurrentHashMap.newKeySet();

  TenantVariables(List<String> names) {
    declared = names == null ? null : names.stream().map(TenantVariables::plainName).toList();
  }

  private static String plainName(String name) {
    return QUOTES_AND_PREFIX.matcher(name).replaceAll("").toLowerCase(Locale.ROOT);
  }

  boolean includes(String name) {
    if (BUILT_IN.matcher(name).lookingAt()) {
      return true;
    }
    if (declared != null) {
      return declared.contains(plainName(name));
    }
    return !name.isEmpty();
  }

  /** Warns if the property is missing, or may be misspelled since it has none of the variables. */
  void warnIfUndeclared(Class<?> wrapper, Collection<String> variables) {
    boolean isDeclared =
        declared != null && (declared.isEmpty() || variables.stream().anyMatch(this::includes));
    if (variables.isEmpty() || isDeclared || !warnedWrappers.add(wrapper)) {
      return;
    }
    List<String> compared = variables.stream().filter(this::includes).toList();
    LogFactory.getLog(TenantVariables.class)
        .warn(
            "`%s` sets the variables %s, and a change in a transaction is refused only for %s:"
                    .formatted(wrapper.getName(), variables, compared)
                + " list those that choose a tenant in `handfast.tenant-variables`");
  }
}
