package dev.handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.util.ClassUtils;

/**
 * The application's own DelegatingDataSource in front of a managed one, which may set a tenant's
 * schema. Spring's managers ask it once for each method, but here Hibernate asks for each
 * statement.
 */
record CustomWrapper(DataSource wrapper, ManagedDataSource managed)
    implements ThreadResource.Factory {
  /** Returns the DataSource that Hibernate or a lazy proxy must use in the place of this one. */
  static DataSource manage(HandfastTransactionManager manager, DataSource source) {
    ManagedDataSource managed = ManagedDataSource.behind(source);
    if (managed == null || !isCustom(source)) {
      return source;
    } else if (source instanceof LazyConnectionDataSourceProxy lazy) {
      lazy.setTargetDataSource(manage(manager, lazy.getTargetDataSource()));
      return source;
    } else if (source instanceof TransactionAwareDataSourceProxy aware) {
      // It finds the connection that is bound for its target.
      manage(manager, aware.getTargetDataSource());
      return source;
    } else if (!showsSettings(source, LazyConnectionDataSourceProxy.class)
        || !showsSettings(source, TransactionAwareDataSourceProxy.class)) {
      return source;
    }
    var custom = new CustomWrapper(source, managed);
    manager.manage(custom);
    return new CheckedSource(manager, custom);
  }

  /** These proxies connect later, or keep the connection, which hides a wrapper behind them. */
  private static boolean showsSettings(
      DataSource source, Class<? extends DelegatingDataSource> proxyType) {
    DelegatingDataSource proxy = ManagedDataSource.wrapperIn(source, proxyType);
    return proxy == null
        || choosesAtOnce(source) && ManagedDataSource.isManaged(proxy.getTargetDataSource());
  }

  /** Whether the application's code runs as soon as Spring's own manager asks for a connection. */
  static boolean choosesAtOnce(DataSource source) {
    return hasOwnCode(source)
        && !(source instanceof ReplicaChooser
            || source instanceof LazyConnectionDataSourceProxy
            || source instanceof TransactionAwareDataSourceProxy);
  }

  private static boolean isCustom(DataSource source) {
    if (!(source instanceof DelegatingDataSource outer)
        || ManagedDataSource.isManaged(source)
        || source instanceof CheckedSource) {
      return false;
    }
    return hasOwnCode(source) || isCustom(outer.getTargetDataSource());
  }

  private static boolean hasOwnCode(DataSource source) {
    return Stream.of("getConnection", "getTargetDataSource")
        .map(name -> ClassUtils.getMethod(source.getClass(), name).getDeclaringClass())
        .anyMatch(owner -> !owner.getName().startsWith("org.springframework."));
  }

  @Override
  public ThreadResource open(ManagedTransaction transaction) {
    var key = new WrapperKey(wrapper, managed, transaction);
    transaction.add(key);
    var connection = new WrapperConnection(this, key, transaction);
    transaction.add(connection);
    return new BoundConnection(wrapper, managed, transaction, connection);
  }

  private static final class CheckedSource extends DelegatingDataSource {
    private final HandfastTransactionManager manager;
    private final CustomWrapper custom;

    CheckedSource(HandfastTransactionManager manager, CustomWrapper custom) {
      super(custom.wrapper);
      this.manager = manager;
      this.custom = custom;
    }

    @Override
    public Connection getConnection() throws SQLException {
      ManagedTransaction transaction = manager.active();
      if (transaction != null) {
        for (ThreadResource resource : transaction.resources()) {
          if (resource instanceof WrapperConnection connection && connection.isOf(custom)) {
            return connection.connect();
          }
        }
      }
      return super.getConnection();
    }
  }
}
