package dev.handfast.spring;

import dev.handfast.internal.Edition;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties that begin with {@code handfast}. A misspelled one stops the start, because it
 * could leave a database out of the transactions.
 *
 * @param enabled whether the starter configures anything
 * @param url the addresses of a node and its standbys, with commas between them
 * @param token the application's token
 * @param tokenFile the path of a file with the token, which is read again when it is replaced
 * @param resources for the name of each DataSource bean, the node's name for that database
 * @param ignoredDataSources the DataSource beans that take no part in any of these transactions
 * @param join the calls between services
 * @param signingSecret the secret with which the node signs its calls to this service
 * @param oldSigningSecret a second secret that is accepted during a change, unless it is blank
 * @param installTables the DataSource beans in which the tables for handlers are made at the start
 * @param localFirst the DataSource beans for MariaDB and MySQL that begin without the node, and so
 *     refuse a participant that comes after them
 * @param rootPath the start of the path that a proxy removes from the node's calls to this service
 * @param worker the worker for the sagas without a resource
 * @param tenantVariables the session variables by which a DelegatingDataSource chooses a tenant;
 *     without this property, all do
 * @param idempotency the filter for the header Idempotency-Key
 * @param transactionManager whether the starter replaces Spring's transaction manager and wraps the
 *     DataSource beans; an application that uses only the outbox table turns this off
 * @param startWithoutNode whether the application starts while the node is down; true by default
 * @param failFast whether calls fail at once while the node is known to be down
 * @param edition accepts only 2027, and has no effect
 */
@NullMarked
@ConfigurationProperties(prefix = "handfast", ignoreUnknownFields = false)
public record HandfastProperties(
    @DefaultValue("true") boolean enabled,
    @Nullable String url,
    @Nullable String token,
    @Nullable String tokenFile,
    @DefaultValue Map<String, String> resources,
    @DefaultValue List<String> ignoredDataSources,
    @DefaultValue Join join,
    @Nullable String signingSecret,
    @Nullable String oldSigningSecret,
    @DefaultValue List<String> installTables,
    @DefaultValue List<String> localFirst,
    @DefaultValue("") String rootPath,
    @DefaultValue Worker worker,
    @Nullable List<String> tenantVariables,
    @DefaultValue Idempotency idempotency,
    @DefaultValue("true") boolean transactionManager,
    @Nullable Boolean startWithoutNode,
    @DefaultValue("false") boolean failFast,
    @Nullable Integer edition) {

  private static final Pattern PLACEHOLDER = Pattern.compile("^\\$\\{.*}$|\\$\\{[\\w.-]+}");

  /** Refuses an unresolved placeholder or an unknown edition. */
  public HandfastProperties {
    // A token is no key here: a node refuses a wrong one, and a node without tokens needs none.
    requireResolved("token-file", tokenFile);
    requireResolved("signing-secret", signingSecret);
    requireResolved("old-signing-secret", oldSigningSecret);
    if (edition != null) {
      Edition.check(edition);
    }
  }

  /**
   * The calls between services.
   *
   * @param services the addresses below which a call gets the transaction's ticket
   * @param paths the servlet patterns of the requests that run in the caller's transaction
   * @param optionalPaths the patterns of the requests that do so only if the caller has one
   */
  public record Join(
      @DefaultValue List<URI> services,
      @DefaultValue List<String> paths,
      @DefaultValue List<String> optionalPaths) {
    /** Refuses Spring's patterns, which a servlet container takes literally, so nothing joins. */
    public Join {
      for (String path : Stream.concat(paths.stream(), optionalPaths.stream()).toList()) {
        String literal = path.replaceFirst("^\\*\\.|/\\*$", "");
        if (literal.contains("*") || literal.contains("{")) {
          throw new IllegalArgumentException(
              "`handfast.join` has the path `%s`: use a servlet pattern, such as /stock/*"
                  .formatted(path));
        }
      }
    }
  }

  /**
   * The worker for the sagas without a resource.
   *
   * @param enabled whether this process runs their functions; without that it can only start runs
   * @param concurrency how many functions run at once
   * @param grace how long a shutdown waits before it interrupts the functions; no limit by default
   * @param healthAddress the HOST:PORT at which it serves /livez and /readyz; none by default
   * @param removeBarrierRowsAfter how long after a run's end the barrier keeps its steps' outputs;
   *     3 days by default. The rows themselves are deleted 14 days later
   * @param keepBarrierRows whether rows and outputs stay, whatever that time says
   */
  public record Worker(
      @DefaultValue("true") boolean enabled,
      @DefaultValue("64") int concurrency,
      @Nullable Duration grace,
      @Nullable String healthAddress,
      @Nullable Duration removeBarrierRowsAfter,
      @DefaultValue("false") boolean keepBarrierRows) {}

  /**
   * The filter for the header Idempotency-Key.
   *
   * @param service turns the filter on, and separates its keys from those of other services
   * @param caller the headers that identify the caller of a request whose rule names none, or
   *     {@code nobody} for one shared set of keys
   */
  public record Idempotency(@Nullable String service, @DefaultValue List<String> caller) {}

  /** Spring's binder keeps the text of a placeholder that it cannot resolve. */
  private static void requireResolved(String property, @Nullable String value) {
    if (value != null && PLACEHOLDER.matcher(value.strip()).find()) {
      throw new IllegalArgumentException(
          "`handfast.%s` has an unresolved placeholder: set its variable, or remove the property"
              .formatted(property));
    }
  }

  /** Leaves the secrets out. */
  @Override
  public String toString() {
    return "HandfastProperties[resources=" + resources + "]";
  }
}
