package dev.handfast.internal.jdbc;

import dev.handfast.service.LocalScope;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Map;
import javax.sql.DataSource;

/**
 * The scopes that a framework has for pools which it does not wrap. They are static, because the
 * application makes each {@code Database} from its pool alone.
 */
public final class PoolScopes {
  private static final Map<DataSource, LocalScope> SCOPES =
      Collections.synchronizedMap(new IdentityHashMap<>());

  private PoolScopes() {}

  public static void add(DataSource source, LocalScope scope) {
    SCOPES.put(source, scope);
  }

  public static void remove(DataSource source, LocalScope scope) {
    SCOPES.remove(source, scope);
  }

  /** Returns null if it has none. */
  public static LocalScope find(DataSource source) {
    return SCOPES.get(source);
  }

  /** A framework's proxy would give out the connection that the scope has put on the thread. */
  static DataSource poolOf(DataSource source) {
    LocalScope scope = find(source);
    return scope == null ? source : scope.pool();
  }
}
