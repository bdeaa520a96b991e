package dev.handfast.spring;

import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;

/**
 * A lazy proxy in front of a managed DataSource. JdbcTemplate and private transaction managers look
 * for the transaction under the proxy, so it is bound there too.
 */
record LazyProxy(DataSource key, ManagedDataSource managed) implements ThreadResource.Factory {
  /** Returns the lazy proxy on the way from this source to a managed one, or null. */
  static LazyConnectionDataSourceProxy manage(
      HandfastTransactionManager manager, DataSource source) {
    var lazy = ManagedDataSource.wrapperIn(source, LazyConnectionDataSourceProxy.class);
    ManagedDataSource managed = ManagedDataSource.behind(lazy);
    if (managed == null) {
      return null;
    } else if (managed.router() != null) {
      managed.router().noteLazyProxy();
    }
    for (DataSource inner = lazy;
        inner instanceof DelegatingDataSource outer && !ManagedDataSource.isManaged(inner);
        inner = outer.getTargetDataSource()) {
      managed.lateWrappers().add(inner);
    }
    managed.lateWrappers().add(managed.pool());
    DataSource chooser = ManagedDataSource.wrapperIn(source, ReplicaChooser.class);
    manager.manage(new LazyProxy(chooser == null ? lazy : chooser, managed));
    return lazy;
  }

  @Override
  public ThreadResource open(ManagedTransaction transaction) {
    return new BoundConnection(key, managed, transaction);
  }
}
