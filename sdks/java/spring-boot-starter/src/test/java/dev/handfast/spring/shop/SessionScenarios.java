package dev.handfast.spring.shop;

import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NOT_SUPPORTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import dev.handfast.spring.clinic.Owner;
import dev.handfast.spring.clinic.Pet;
import dev.handfast.spring.shop.Methods.Work;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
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
