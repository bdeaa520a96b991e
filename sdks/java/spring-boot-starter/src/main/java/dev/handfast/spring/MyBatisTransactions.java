package dev.handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.apache.ibatis.mapping.Environment;
import org.apache.ibatis.session.Configuration;
import org.apache.ibatis.session.SqlSessionFactory;
import org.apache.ibatis.session.TransactionIsolationLevel;
import org.apache.ibatis.transaction.Transaction;
import org.mybatis.spring.transaction.SpringManagedTransaction;
import org.mybatis.spring.transaction.SpringManagedTransactionFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.jdbc.datasource.DataSourceUtils;

/**
 * Keeps MyBatis from ending the transaction of a calling service. Outside of a method, Spring sees
 * no transaction in such a request, and mybatis-spring 4.1 then commits even a bound connection.
 */
final class MyBatisTransactions extends SpringManagedTransactionFactory {
  private final HandfastTransactionManager manager;

  private MyBatisTransactions(HandfastTransactionManager manager) {
    this.manager = manager;
  }

  /** Replaces the default factory of transactions, but not one of the application. */
  static void install(HandfastTransactionManager manager, ListableBeanFactory beans) {
    for (SqlSessionFactory sessions : beans.getBeansOfType(SqlSessionFactory.class).values()) {
      Configuration settings = sessions.getConfiguration();
      Environment earlier = settings.getEnvironment();
      if (earlier != null
          && earlier.getTransactionFactory().getClass() == SpringManagedTransactionFactory.class) {
        var transactions = new MyBatisTransactions(manager);
        settings.setEnvironment(
            new Environment(earlier.getId(), transactions, earlier.getDataSource()));
      }
    }
  }

  @Override
  public Transaction newTransaction(
      DataSource source, TransactionIsolationLevel level, boolean autoCommit) {
    return manager.isInCallOutsideMethods()
        ? new TransactionInCall(source)
        : super.newTransaction(source, level, autoCommit);
  }

  private static final class TransactionInCall extends SpringManagedTransaction {
    private final DataSource source;
    private boolean hasConnected;

    /** False for a DataSource that takes no part in the caller's transaction. */
    private boolean isBound;

    TransactionInCall(DataSource source) {
      super(source);
      this.source = source;
    }

    @Override
    public Connection getConnection() throws SQLException {
      Connection connection = super.getConnection();
      if (!hasConnected) {
        isBound = DataSourceUtils.isConnectionTransactional(connection, source);
        hasConnected = true;
      }
      return connection;
    }

    @Override
    public void commit() throws SQLException {
      if (!isBound) {
        super.commit();
      }
    }

    @Override
    public void rollback() throws SQLException {
      if (!isBound) {
        super.rollback();
      }
    }
  }
}
