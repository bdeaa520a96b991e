package dev.handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;

/**
 * Stands in front of a lazy proxy whose pools are managed. Spring's own managers tell such a proxy
 * that a transaction only reads, so that it chooses its replica.
 */
final class ReplicaChooser extends DelegatingDataSource {
  private final HandfastTransactionManager manager;

  ReplicaChooser(HandfastTransactionManager manager, DataSource lazyProxy) {
    super(lazyProxy);
    this.manager = manager;
  }

  @Override
  public Connection getConnection() throws SQLException {
    Connection connection = super.getConnection();
    ManagedTransaction transaction = manager.active();
    // A called service must see its own earlier writes.
    if (transaction != null
        && transaction.branches().isReadOnly()
        && !transaction.branches().hasSessions()) {
      connection.setReadOnly(true);
    }
    return connection;
  }
}
