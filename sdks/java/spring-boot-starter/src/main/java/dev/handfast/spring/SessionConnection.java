package dev.handfast.spring;

import java.sql.SQLException;
import javax.sql.DataSource;
import org.hibernate.SessionEventListener;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.hibernate.resource.jdbc.spi.LogicalConnectionImplementor;
import org.springframework.transaction.IllegalTransactionStateException;

/**
 * The connection of a Hibernate session in one transaction, where it is not enough that Hibernate
 * asks the DataSource for each statement: the transaction is not on the thread, or the
 * application's provider chooses a tenant's pool or schema.
 */
@SuppressWarnings("serial") // Hibernate's listeners are Serializable, but are never serialized.
final class SessionConnection implements ThreadResource, SessionEventListener {
  private final LogicalConnectionImplementor connection;
  private final ManagedTransaction transaction;
  private final ManagedDataSource source;

  /** The transaction's count from before the session has taken its connection, or -1. */
  private long earlierRequests = -1;

  private boolean isAcquiring;
  private boolean isChecked;
  private boolean isHeld;
  private boolean isReleasing;

  SessionConnection(
      SharedSessionContractImplementor session,
      ManagedTransaction transaction,
      ManagedDataSource source) {
    this.connection = session.getJdbcCoordinator().getLogicalConnection();
    this.transaction = transaction;
    this.source = source;
  }

  /** Tenants that differ only by a column share the DataSource's connections as they are. */
  static boolean isChosenByTenant(SharedSessionContractImplementor session) {
    var unit = session.getFactory();
    return session.getTenantIdentifierValue() != null
        && (unit.getSessionFactoryOptions().isMultiTenancyEnabled()
            || unit.getProperties().containsKey("hibernate.multi_tenant.schema_mapper"));
  }

  /** Takes the connection of the thread's transaction, and keeps it until that ends. */
  void hold() {
    isHeld = true;
    jdbcConnectionAcquisitionStart();
    try {
      // Hibernate keeps a connection while a statement is open, and a lazy proxy connects for one.
      var statement = connection.getPhysicalConnection().createStatement();
      connection.getResourceRegistry().register(statement, false);
    } catch (SQLException e) {
      throw transaction.fail(new IllegalTransactionStateException("Hibernate cannot connect", e));
    } finally {
      jdbcConnectionAcquisitionEnd();
    }
    check();
  }

  private void check() {
    if (isChecked || transaction.outcome() != null || transaction.branches().isReadOnly()) {
      return;
    } else if (transaction.connectionRequests() == earlierRequests) {
      throw transaction.fail(
          new IllegalTransactionStateException(
              "Hibernate's connection is from no DataSource bean, so it would not commit or roll "
                  + "back with the transaction: make each tenant's pool a bean, or list `"
                  + source.beanName()
                  + "` in `handfast.ignored-data-sources`"));
    }
    isChecked = true;
  }

  /** Under JpaTransactionManager, JdbcTemplate gets the connection with the tenant's schema. */
  @Override
  public void beforeJdbc(DataSource used) {
    if (used == source && !isHeld && !isAcquiring && !isReleasing) {
      hold();
    }
  }

  @Override
  public void releaseConnection() {
    if (connection.isOpen()) {
      connection.afterTransaction();
    }
  }

  @Override
  public void release() {}

  @Override
  public void jdbcConnectionAcquisitionStart() {
    isAcquiring = true;
    if (!connection.isPhysicallyConnected()) {
      earlierRequests = transaction.connectionRequests();
    }
  }

  @Override
  public void jdbcConnectionAcquisitionEnd() {
    isAcquiring = false;
  }

  @Override
  public void jdbcConnectionReleaseStart() {
    isReleasing = true;
  }

  @Override
  public void jdbcConnectionReleaseEnd() {
    isReleasing = false;
  }

  @Override
  public void jdbcPrepareStatementEnd() {
    // The statements for a table of ids run on another connection.
    if (connection.isPhysicallyConnected()) {
      check();
    }
  }
}
