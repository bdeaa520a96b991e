package dev.handfast.internal.jdbc;

import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceException;
import java.sql.Connection;
import java.util.function.Consumer;
import java.util.function.Function;
import org.hibernate.FlushMode;
import org.hibernate.Session;
import org.hibernate.SharedSessionContract;
import org.hibernate.engine.spi.SessionImplementor;

/**
 * The connection of a session of Hibernate. Load this class only if Hibernate is there.
 *
 * @param db is unwrapped for each statement, because an injected EntityManager is a proxy for that
 *     of the current transaction
 */
public record HibernateConnection(Object db) implements OutboxConnection {
  static boolean accepts(Object db) {
    return db instanceof EntityManager || db instanceof SharedSessionContract;
  }

  static OutboxConnection of(Object db) {
    return new HibernateConnection(db);
  }

  /** Whether the application has said that only it may flush, as in a read-only method. */
  public static boolean isFlushedManually(Object entityManager) {
    return entityManager instanceof Session session
        && session.getHibernateFlushMode() == FlushMode.MANUAL;
  }

  @Override
  public void write(Consumer<Connection> statement) {
    if (!hasTransaction()) {
      throw new IllegalStateException(
          "withCommit needs a transaction, and the session has none: begin one, or join it");
    }
    SharedSessionContract session = session();
    if (session instanceof Session stateful && !isFlushedManually(stateful)) {
      stateful.flush();
    }
    session.doWork(statement::accept);
  }

  @Override
  public <T> T read(Function<Connection, T> query) {
    return session().doReturningWork(query::apply);
  }

  private boolean hasTransaction() {
    if (!(db instanceof EntityManager entities)) {
      return session().isJoinedToTransaction();
    }
    try {
      // Spring's proxy of an EntityManager knows only of the transactions that Spring has begun.
      return entities.isJoinedToTransaction()
          || entities.unwrap(SessionImplementor.class).isTransactionInProgress();
    } catch (IllegalStateException e) {
      // It is closed, or it is an injected one on a thread without a transaction.
      return false;
    } catch (PersistenceException e) {
      throw notHibernate(e);
    }
  }

  private static IllegalArgumentException notHibernate(PersistenceException cause) {
    return new IllegalArgumentException(
        "the EntityManager is not Hibernate's: flush it, and give withCommit its Connection",
        cause);
  }

  private SharedSessionContract session() {
    if (db instanceof SharedSessionContract session) {
      return session;
    }
    try {
      return ((EntityManager) db).unwrap(Session.class);
    } catch (PersistenceException e) {
      throw notHibernate(e);
    }
  }
}
