package dev.handfast.spring.shop;

import static org.springframework.transaction.TransactionDefinition.ISOLATION_REPEATABLE_READ;
import static org.springframework.transaction.TransactionDefinition.ISOLATION_SERIALIZABLE;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NESTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NEVER;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NOT_SUPPORTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_SUPPORTS;

import dev.handfast.spring.clinic.Owner;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.Connection;
import java.sql.DriverManager;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import org.hibernate.SessionFactory;
import org.hibernate.SharedSessionContract;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Each public method is a scenario of {@link ComparisonTest}, and asserts nothing itself. */
final class Scenarios {
  private final Trial trial;
  private final Clinic clinic;

  /** Ends the work of a writing method: with nothing, or with a second participant. */
  private final Runnable extend;

  Scenarios(Trial trial, Runnable extend) {
    this.trial = trial;
    this.clinic = trial.clinic;
    this.extend = extend;
  }

  private Work extended(Work work) {
    return () -> {
      work.run();
      extend.run();
    };
  }

  private void write(Work work) throws Exception {
    trial.write(extended(work));
  }

  private static void with(PlatformTransactionManager manager, int propagation, Work work)
      throws Exception {
    Trial.run(manager, options -> options.setPropagationBehavior(propagation), work);
  }

  /** Puts the work in a method of each propagation, the outermost first. */
  private Work within(List<Integer> propagations, Work work) {
    if (propagations.isEmpty()) {
      return work;
    }
    Work inner = within(propagations.subList(1, propagations.size()), work);
    return () -> with(clinic.jdbcManager, propagations.get(0), inner);
  }

  private void repeatably(Work work) throws Exception {
    Trial.run(
        clinic.jdbcManager, options -> options.setIsolationLevel(ISOLATION_REPEATABLE_READ), work);
  }

  private Work failingVisit(int number) {
    return ShopTestBase.thenFail(() -> trial.visit(number));
  }

  private SessionFactory sessions() {
    return clinic
        .beans
        .getBean("entityManagerFactory", EntityManagerFactory.class)
        .unwrap(SessionFactory.class);
  }

  private void visitIn(SharedSessionContract session, int number) {
    String insert = "INSERT INTO visit VALUES ('%s', %d)".formatted(trial.id, number);
    session.createNativeMutationQuery(insert).executeUpdate();
  }

  public void aSessionsOwnTransactionTakesInNoOtherWork() throws Exception {
    try (var session = sessions().openSession()) {
      session.getTransaction().setTimeout(100);
      session.beginTransaction();
      trial.visit(1);
      sessions().inTransaction(other -> visitIn(other, 2));
      write(() -> visitIn(session, 3));
      session.getTransaction().rollback();
    }
  }

  public void aSessionClosesWithoutEndingItsTransaction() {
    try (var session = sessions().openStatelessSession()) {
      session.beginTransaction();
      visitIn(session, 1);
    }
    trial.visit(2);
  }

  public void anEarlyListenerWritesAfterACallbackHasUsedJdbc() throws Exception {
    var callback =
        new TransactionSynchronization() {
          @Override
          public int getOrder() {
            return 1;
          }

          @Override
          public void afterCommit() {
            trial.seen.add(trial.visits(clinic.sql));
          }

          @Override
          public void afterCompletion(int status) {
            trial.attempt(
                () -> with(clinic.manager, PROPAGATION_REQUIRES_NEW, () -> trial.visit(1)));
          }
        };
    write(() -> TransactionSynchronizationManager.registerSynchronization(callback));
  }

  public void aListenersLateChangeIsNotStored() throws Exception {
    write(trial::register);
  }

  public void anAttributeWithoutEqualsIsLoadedAndChanged() throws Exception {
    trial.register();
    write(trial::owner);
    write(() -> trial.owner().address.street = "Side Street");
    trial.read(() -> trial.owner().credit = 0);
  }

  public void aBlockFlushesAsItsMethodsWould() throws Exception {
    var owner = new Owner(trial.id);
    owner.address = null;
    clinic.inBlock(() -> clinic.owners.save(owner));
    trial.rival.update("UPDATE owner SET address = 'Main Street' WHERE name = ?", trial.id);
    clinic.inBlock(() -> trial.read(trial::owner));
  }

  public void aListenerFailsInTheFlush() throws Exception {
    trial.register();
    write(() -> trial.owner().credit = -1);
  }

  public void aDeferredConstraintFailsAtTheCommit() throws Exception {
    trial.visit(1);
    trial.attempt(
        () -> Trial.run(clinic.jdbcManager, options -> {}, extended(() -> trial.visit(1))));
  }

  public void aDeferredConstraintFailsUnderJpa() throws Exception {
    trial.visit(1);
    write(() -> trial.visit(1));
  }

  public void aSerializationFailsAtTheCommit() throws Exception {
    try (Connection rival = DriverManager.getConnection(Shop.get().ledger.jdbcUrl())) {
      rival.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
      rival.setAutoCommit(false);
      rival.createStatement().execute("INSERT INTO seat SELECT count(*) FROM seat");
      Work skew =
          () -> {
            clinic.sql.execute("INSERT INTO seat SELECT count(*) FROM seat");
            extend.run();
            rival.commit();
          };
      Trial.run(clinic.manager, options -> options.setIsolationLevel(ISOLATION_SERIALIZABLE), skew);
    }
  }

  public void aTableLockComesBeforeTheSnapshot() throws Exception {
    Work book =
        () -> {
          extend.run();
          clinic.sql.execute("LOCK TABLE visit");
          trial.seen.add(trial.visits(clinic.sql));
        };
    var booking =
        new FutureTask<Void>(
            () -> {
              Trial.run(
                  clinic.manager,
                  options -> options.setIsolationLevel(ISOLATION_REPEATABLE_READ),
                  book);
              return null;
            });
    try (Connection rival = DriverManager.getConnection(Shop.get().ledger.jdbcUrl())) {
      rival.setAutoCommit(false);
      rival.createStatement().execute("INSERT INTO visit VALUES ('" + trial.id + "', 1)");
      new Thread(booking).start();
      String waiting = "SELECT 1 FROM pg_locks WHERE relation = 'visit'::regclass AND NOT granted";
      while (!booking.isDone() && trial.rival.queryForList(waiting).isEmpty()) {
        Thread.sleep(5);
      }
      rival.commit();
    }
    booking.get();
  }

  public void notifyWorks() throws Exception {
    trial.write(() -> clinic.sql.execute("NOTIFY visits"));
  }

  public void nestedRollsBackAlone() throws Exception {
    PlatformTransactionManager manager = clinic.jdbcManager;
    Work outer =
        () -> {
          trial.attempt(() -> with(manager, PROPAGATION_NESTED, failingVisit(1)));
          trial.visit(2);
          Work second = ShopTestBase.thenFail(extended(() -> trial.visit(3)));
          trial.attempt(() -> with(manager, PROPAGATION_NESTED, second));
          Work inner = () -> with(manager, PROPAGATION_REQUIRED, () -> clinic.sql.execute("WRONG"));
          trial.attempt(() -> with(manager, PROPAGATION_NESTED, inner));
          with(manager, PROPAGATION_NESTED, () -> trial.visit(4));
        };
    with(manager, PROPAGATION_REQUIRED, outer);
  }

  public void nestedRollsBackALeadingLockAfterASecondParticipant() throws Exception {
    Work inner =
        () -> {
          extend.run();
          clinic.sql.execute("LOCK TABLE visit");
          failingVisit(1).run();
        };
    repeatably(
        () -> {
          clinic.sql.execute("SET LOCAL lock_timeout = '50s'");
          trial.attempt(within(List.of(PROPAGATION_NESTED), inner));
          trial.visit(2);
        });
  }

  public void aCalledMethodsFirstNestedRollsBackAlone() throws Exception {
    Work work =
        () -> {
          trial.attempt(within(List.of(PROPAGATION_NESTED), ShopTestBase.thenFail(() -> {})));
          trial.attempt(within(List.of(PROPAGATION_NESTED), failingVisit(1)));
          trial.visit(2);
        };
    clinic.inRequest(within(List.of(PROPAGATION_REQUIRED), work));
  }

  public void aPrivateManagerSuspendsOrJoins() throws Exception {
    var own = new DataSourceTransactionManager(clinic.sql.getDataSource());
    Work work =
        () -> {
          trial.visit(1);
          extend.run();
          with(own, PROPAGATION_REQUIRES_NEW, () -> trial.visit(2));
          with(own, PROPAGATION_NOT_SUPPORTED, () -> trial.visit(3));
          with(own, PROPAGATION_REQUIRED, () -> trial.visit(4));
          trial.attempt(() -> with(own, PROPAGATION_REQUIRED, failingVisit(5)));
        };
    with(clinic.jdbcManager, PROPAGATION_REQUIRED, work);
  }

  public void aUnitOnAnIgnoredDatabaseSaves() throws Exception {
    EntityManager archive = SharedEntityManagerCreator.createSharedEntityManager(clinic.archive);
    Work save = () -> archive.persist(new Entry(trial.id));
    Work both =
        () -> {
          save.run();
          trial.visit(1);
          with(new JpaTransactionManager(clinic.archive), PROPAGATION_REQUIRES_NEW, save);
        };
    with(clinic.archiveManager, PROPAGATION_REQUIRED, extended(both));
    trial.attempt(
        () -> with(clinic.archiveManager, PROPAGATION_REQUIRED, ShopTestBase.thenFail(save)));
    String count = "SELECT count(*) FROM Entry WHERE name = '" + trial.id + "'";
    trial.seen.add(archive.createQuery(count).getSingleResult());
  }

  public void aTransactedMessageFollowsTheCommit() throws Exception {
    write(trial::sendMessage);
    write(ShopTestBase.thenFail(trial::sendMessage));
  }

  public void aCaughtErrorOfPostgres() throws Exception {
    trial.write(
        () -> {
          trial.visit(1);
          trial.attempt(() -> clinic.sql.execute("SELECT 1 / 0"));
        });
  }

  public void eachCalledMethodLoadsItsEntitiesAgain() throws Exception {
    trial.register();
    clinic.inRequest(
        () -> {
          trial.owner();
          trial.read(trial::owner);
          trial.rival.update("UPDATE owner SET credit = credit - 3 WHERE name = ?", trial.id);
          write(() -> clinic.owners.findLockedByName(trial.id).credit--);
          trial.seen.add(trial.owner().credit);
        });
  }

  /** MyBatis keeps its cache in such a synchronization. */
  public void eachCalledMethodEndsItsSynchronizations() throws Exception {
    Work cache =
        () ->
            TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                  @Override
                  public void afterCompletion(int status) {
                    trial.seen.add("cleared");
                  }
                });
    clinic.inRequest(
        () -> {
          trial.read(cache);
          trial.seen.add(TransactionSynchronizationManager.isSynchronizationActive());
          write(cache);
          trial.seen.add("end");
        });
  }

  public void aCalledServiceSavesOnlyInWritingMethods() throws Exception {
    clinic.inRequest(
        () -> {
          trial.register();
          trial.owner().credit = 1;
          trial.read(() -> trial.owner().credit = 2);
          trial.attempt(() -> trial.read(ShopTestBase.thenFail(trial::owner)));
          write(() -> trial.visit(1));
          Owner detached = trial.owner();
          trial.attempt(() -> detached.pets.size());
        });
  }

  public void aCalledServiceWorksOutsideOfItsCaller() throws Exception {
    clinic.inRequest(
        () -> {
          trial.sendMessage();
          with(clinic.manager, PROPAGATION_NOT_SUPPORTED, () -> trial.visit(1));
          with(clinic.manager, PROPAGATION_REQUIRES_NEW, () -> trial.visit(2));
          trial.seen.add(trial.visits(trial.rival));
        });
  }

  public void aCalledServiceLeavesItsCallerFromEveryMethod() throws Exception {
    List<List<Integer>> outers =
        List.of(
            List.of(),
            List.of(PROPAGATION_SUPPORTS),
            List.of(PROPAGATION_SUPPORTS, PROPAGATION_SUPPORTS),
            List.of(PROPAGATION_SUPPORTS, PROPAGATION_REQUIRED),
            List.of(PROPAGATION_SUPPORTS, PROPAGATION_NESTED),
            List.of(PROPAGATION_REQUIRED, PROPAGATION_SUPPORTS));
    List<List<Integer>> inners =
        List.of(
            List.of(PROPAGATION_NOT_SUPPORTED),
            List.of(PROPAGATION_NOT_SUPPORTED, PROPAGATION_NEVER),
            List.of(PROPAGATION_NOT_SUPPORTED, PROPAGATION_SUPPORTS),
            List.of(PROPAGATION_NOT_SUPPORTED, PROPAGATION_REQUIRED),
            List.of(PROPAGATION_REQUIRES_NEW));
    var number = new AtomicInteger();
    Work visit = () -> trial.visit(number.incrementAndGet());
    Work each =
        () -> {
          for (List<Integer> inner : inners) {
            trial.visits(clinic.sql);
            within(inner, visit).run();
            trial.attempt(within(inner, ShopTestBase.thenFail(visit)));
            trial.seen.add(trial.visits(trial.rival));
          }
        };
    clinic.inRequest(
        () -> {
          for (List<Integer> outer : outers) {
            within(outer, each).run();
          }
        });
  }

  public void aCallbackAfterNotSupportedIsOutsideOfTheCaller() throws Exception {
    Work register =
        () ->
            TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                  @Override
                  public void afterCompletion(int status) {
                    trial.visit(1);
                    trial.seen.add(trial.visits(trial.rival));
                  }
                });
    clinic.inRequest(within(List.of(PROPAGATION_NOT_SUPPORTED), register));
  }

  public void aCalledMethodInsideSupportsEndsAsItsOwn() throws Exception {
    Work work =
        () -> {
          trial.register();
          trial.owner();
          trial.read(() -> trial.owner().credit = 2);
          trial.attempt(() -> trial.read(ShopTestBase.thenFail(trial::owner)));
          write(() -> trial.owner().credit--);
          with(clinic.manager, PROPAGATION_NESTED, () -> trial.owner().credit--);
          trial.seen.add(TransactionSynchronizationManager.isSynchronizationActive());
          trial.seen.add(TransactionSynchronizationManager.isActualTransactionActive());
        };
    clinic.inRequest(() -> with(clinic.manager, PROPAGATION_SUPPORTS, work));
  }

  public void aCalledServiceRunsNever() throws Exception {
    clinic.inRequest(within(List.of(PROPAGATION_NEVER), () -> trial.visit(1)));
  }

  public void aCalledServiceRunsNeverInsideSupports() throws Exception {
    clinic.inRequest(
        within(List.of(PROPAGATION_SUPPORTS, PROPAGATION_NEVER), () -> trial.visit(1)));
  }

  public void aCalledMethodSendsATransactedMessage() throws Exception {
    clinic.inRequest(() -> write(trial::sendMessage));
  }

  private void bookAfter(Work earlier, Work beforeLock) throws Exception {
    JdbcTemplate mysql = clinic.mysql;
    trial.mysqlRival.update("INSERT INTO item VALUES (?, 1)", trial.id);
    Work book =
        () -> {
          beforeLock.run();
          mysql.queryForList("SELECT n FROM item WHERE id = ? FOR UPDATE", trial.id);
          if (trial.visits(mysql) == 0) {
            mysql.update("INSERT INTO visit VALUES (?, 2)", trial.id);
          }
        };
    clinic.inRequest(
        () -> {
          earlier.run();
          trial.mysqlRival.update("INSERT INTO visit VALUES (?, 1)", trial.id);
          with(clinic.mysqlManager, PROPAGATION_REQUIRED, book);
        });
  }

  public void aCalledMethodBooksAfterAReadOnlyOne() throws Exception {
    Work look = () -> trial.visits(clinic.mysql);
    bookAfter(
        () -> Trial.run(clinic.mysqlManager, options -> options.setReadOnly(true), look), () -> {});
  }

  /** Gives the session a snapshot that it must keep. */
  private void writeAndRead() {
    clinic.mysql.update("UPDATE item SET n = n + 1 WHERE id = ?", trial.id);
    trial.visits(clinic.mysql);
  }

  public void aCalledMethodBooksAfterARead() throws Exception {
    bookAfter(() -> trial.visits(clinic.mysql), () -> {});
  }

  public void aCalledMethodBooksAfterASnapshotInItsSession() throws Exception {
    bookAfter(this::writeAndRead, () -> {});
  }

  public void aCalledMethodReadsAndThenBooksAfterSuchASnapshot() throws Exception {
    bookAfter(this::writeAndRead, () -> clinic.mysql.queryForList("SELECT n FROM item"));
  }
}
