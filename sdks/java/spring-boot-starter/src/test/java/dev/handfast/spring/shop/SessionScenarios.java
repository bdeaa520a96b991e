package dev.handfast.spring.shop;

import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NOT_SUPPORTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import dev.handfast.spring.clinic.Owner;
import dev.handfast.spring.clinic.Pet;
import dev.handfast.spring.shop.Methods.Work;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.concurrent.FutureTask;
import java.util.function.BiConsumer;
import org.hibernate.SessionFactory;
import org.springframework.orm.jpa.SharedEntityManagerCreator;

/** Scenarios of {@link ComparisonTest} in which a session is not that of the running method. */
final class SessionScenarios {
  private final Trial trial;
  private final Runnable extend;
  private final EntityManagerFactory unit;
  private final EntityManager entities;
  private final String ownerQuery;

  SessionScenarios(Trial trial, Runnable extend) {
    this.trial = trial;
    this.extend = extend;
    unit = trial.clinic.beans.getBean("entityManagerFactory", EntityManagerFactory.class);
    entities = SharedEntityManagerCreator.createSharedEntityManager(unit);
    ownerQuery = "from Owner where name = '" + trial.id + "'";
  }

  private void write(Work work) throws Exception {
    trial.write(
        () -> {
          work.run();
          extend.run();
        });
  }

  private void with(int propagation, Work work) throws Exception {
    Trial.run(trial.clinic.manager, options -> options.setPropagationBehavior(propagation), work);
  }

  public void anInnerMethodLoadsWhatTheOuterOneHasWritten() throws Exception {
    trial.register();
    for (int propagation : new int[] {PROPAGATION_REQUIRES_NEW, PROPAGATION_NOT_SUPPORTED}) {
      write(
          () -> {
            trial.owner().pets.add(new Pet("Rex"));
            entities.flush();
            entities.clear();
            Owner owner = trial.owner();
            with(propagation, () -> trial.visit(owner.pets.size()));
          });
    }
  }

  public void anInnerRollbackKeepsWhatAnOuterQueryHasFlushed() throws Exception {
    trial.register();
    write(
        () -> {
          var query = entities.createQuery(ownerQuery);
          entities.persist(new Owner(trial.id));
          trial.attempt(
              () -> with(PROPAGATION_REQUIRES_NEW, ShopTestBase.thenFail(query::getResultList)));
        });
  }

  public void anotherThreadLoadsWhatTheMethodHasWritten() throws Exception {
    trial.register();
    write(
        () -> {
          trial.owner().pets.add(new Pet("Rex"));
          entities.flush();
          entities.clear();
          var size = new FutureTask<>(trial.owner().pets::size);
          new Thread(size).start();
          trial.visit(size.get());
        });
  }

  private void visitIn(EntityManager own, int number) {
    own.createNativeQuery("INSERT INTO visit VALUES ('%s', %d)".formatted(trial.id, number))
        .executeUpdate();
  }

  public void aSessionInAMethodCommitsAndRollsBackAlone() throws Exception {
    Work work =
        () -> {
          try (var own = unit.createEntityManager()) {
            own.getTransaction().begin();
            visitIn(own, 1);
            own.getTransaction().rollback();
            own.getTransaction().begin();
            visitIn(own, 2);
            trial.visit(3);
            own.getTransaction().commit();
          }
        };
    write(ShopTestBase.thenFail(work));
  }

  public void aSessionInAMethodReadsCommittedRowsAndSavesNothing() throws Exception {
    trial.register();
    write(
        () -> {
          trial.owner().credit = 5;
          entities.flush();
          try (var own = unit.createEntityManager()) {
            Owner old = own.createQuery(ownerQuery, Owner.class).getSingleResult();
            trial.seen.add(old.credit);
            old.credit = 99;
            own.detach(old);
          }
        });
  }

  private void inOwnSession(BiConsumer<EntityManager, Owner> work) throws Exception {
    trial.register();
    write(
        () -> {
          try (var own = unit.createEntityManager()) {
            work.accept(own, own.createQuery(ownerQuery, Owner.class).getSingleResult());
          }
        });
  }

  public void anUnjoinedSessionPersists() throws Exception {
    inOwnSession((own, owner) -> own.persist(new Owner(trial.id)));
  }

  public void anUnjoinedSessionRemoves() throws Exception {
    inOwnSession(EntityManager::remove);
  }

  public void anUnjoinedSessionChangesACollection() throws Exception {
    inOwnSession((own, owner) -> owner.pets.add(new Pet("Rex")));
  }

  public void anUnjoinedSessionOutlastsItsChange() throws Exception {
    trial.register();
    try (var own = unit.createEntityManager()) {
      write(() -> own.createQuery(ownerQuery, Owner.class).getSingleResult().credit--);
    }
  }

  public void anUnjoinedSessionClearsAnInsert() throws Exception {
    inOwnSession(
        (own, owner) -> {
          own.persist(new Pet("Rex"));
          own.clear();
        });
  }

  public void anUnjoinedSessionClearsAfterAQuery() throws Exception {
    inOwnSession(
        (own, owner) -> {
          owner.credit--;
          own.createQuery(ownerQuery).getResultList();
          own.clear();
        });
  }

  public void anUnjoinedSessionClearsToDropAChange() throws Exception {
    inOwnSession(
        (own, owner) -> {
          owner.credit--;
          own.clear();
        });
  }

  public void anUnjoinedSessionOnlyReads() throws Exception {
    inOwnSession((own, owner) -> trial.visit(owner.pets.size()));
  }

  public void anUnjoinedSessionCommitsItsEntities() throws Exception {
    inOwnSession(
        (own, owner) -> {
          own.getTransaction().begin();
          owner.credit--;
          owner.pets.add(new Pet("Rex"));
          own.getTransaction().commit();
        });
  }

  /** As Spring Batch's JpaPagingItemReader and JpaItemWriter. */
  public void theMethodMergesAChangeOfAnUnjoinedSession() throws Exception {
    inOwnSession(
        (own, owner) -> {
          owner.credit--;
          entities.merge(owner);
          entities.flush();
          entities.clear();
        });
  }

  public void aSessionJoinsIfItAsksTo() throws Exception {
    Work work =
        () -> {
          try (var own = unit.createEntityManager()) {
            own.joinTransaction();
            visitIn(own, 1);
            own.persist(new Owner(trial.id));
          }
        };
    trial.attempt(() -> write(ShopTestBase.thenFail(work)));
    write(work);
  }

  public void aSessionInACalledMethodReadsWhatAnEarlierOneHasWritten() throws Exception {
    Work read =
        () -> {
          try (var own = unit.createEntityManager()) {
            trial.visit(own.createQuery(ownerQuery).getResultList().size());
          }
        };
    trial.clinic.inRequest(
        () -> {
          trial.register();
          write(read);
        });
  }

  public void aSessionRollsBackTheConnectionThatItWasGiven() throws Exception {
    try (var connection = trial.clinic.sql.getDataSource().getConnection();
        var own =
            unit.unwrap(SessionFactory.class).withOptions().connection(connection).openSession()) {
      own.beginTransaction();
      visitIn(own, 1);
      own.getTransaction().rollback();
    }
  }

  /** As Spring Batch's JpaCursorItemReader. */
  public void aCursorOutlastsTheMethodsThatReadIt() throws Exception {
    trial.register();
    trial.register();
    try (var reader = unit.createEntityManager();
        var owners = reader.createQuery(ownerQuery, Owner.class).getResultStream()) {
      var cursor = owners.iterator();
      for (int chunk = 0; chunk < 2; chunk++) {
        write(
            () -> {
              trial.seen.add(cursor.next().credit);
              reader.clear();
            });
      }
    }
  }

  public void aSessionWithACursorCommitsNothingInAMethod() throws Exception {
    trial.register();
    try (var reader = unit.createEntityManager();
        var owners = reader.createQuery(ownerQuery, Owner.class).getResultStream()) {
      owners.iterator().next().credit--;
      write(ShopTestBase.thenFail(reader::flush));
    }
  }
}
