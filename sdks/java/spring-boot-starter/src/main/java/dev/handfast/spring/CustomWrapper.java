package dev.handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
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
    } else if (ManagedDataSource.wrapperIn(source, LazyConnectionDataSourceProxy.class) != null
        || ManagedDataSource.wrapperIn(source, TransactionAwareDataSourceProxy.class) != null) {
      // These connect later, or keep the connection.
      return source;
    }
    var custom = new CustomWrapper(source, managed);
    manager.manage(custom);
    return new CheckedSource(manager, custom);
  }

  private static boolean isCustom(DataSource source) {
    if (!(source instanceof DelegatingDataSource outer)
        || source instanceof ManagedDataSource
        || source instanceof CheckedSource) {
      return false;
    }
    Class<?> owner = ClassUtils.getMethod(source.getClass(), "getConnection").getDeclaringClass();
    return !owner.getName().startsWith("org.springframework.")
        || isCustom(outer.getTargetDataSource());
  }

  @Override
  public ThreadResource open(ManagedTransaction transaction) {
    var connection = new WrapperConnection(this, transaction);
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
