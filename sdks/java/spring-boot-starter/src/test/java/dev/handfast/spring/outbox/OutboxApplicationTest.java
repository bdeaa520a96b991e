package dev.handfast.spring.outbox;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Handfast;
import dev.handfast.OutboxRequest;
import dev.handfast.UnreachableException;
import dev.handfast.WithCommit;
import dev.handfast.internal.Backoff;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.service.Database;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.TestDatabase;
import dev.handfast.test.HandfastNode;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.hibernate.SessionFactory;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.availability.ApplicationAvailability;
import org.springframework.boot.availability.LivenessState;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.jdbc.BadSqlGrammarException;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** An application that uses only the outbox table, and starts while its node is down. */
@Timeout(300)
class OutboxApplicationTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  private static final String POSTGRES = "HANDFAST_TEST_POSTGRES";

  record Booking(String id, String seat) {}

  static class Bookings {
    @Autowired JdbcTemplate jdbc;
    @Autowired Saga<Booking> booking;
    @Autowired WithCommit withCommit;

    @Transactional
    public Run book(Booking request) {
      jdbc.update("INSERT INTO seat (id) VALUES (?)", request.seat());
      return booking.start(withCommit, "booking-" + request.id(), request);
    }
  }

  @EnableAutoConfiguration
  static class Application {
    @Bean
    Bookings bookings() {
      return new Bookings();
    }

    @Bean
    Saga<Booking> booking() {
      Saga<Booking> saga = Saga.of("booking", 1, Booking.class);
      saga.external("charge", call -> {});
      return saga;
    }
  }

  static class DeclaredJdbcManager {
    @Bean
    PlatformTransactionManager transactionManager(DataSource source) {
      return new DataSourceTransactionManager(source);
    }
  }

  static class DeclaredJpaManager {
    @Bean
    PlatformTransactionManager transactionManager(EntityManagerFactory factory) {
      return new JpaTransactionManager(factory);
    }
  }

  static final class WithoutJpa extends ClassLoader {
    WithoutJpa() {
      super(OutboxApplicationTest.class.getClassLoader());
    }

    @Override
    protected Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
      if (name.matches("org\\.(hibernate|springframework\\.(data|orm))\\..*")) {
        throw new ClassNotFoundException(name);
      }
      return super.loadClass(name, resolve);
    }
  }

  private final SpringApplicationBuilder application =
      new SpringApplicationBuilder(Application.class)
          .web(WebApplicationType.NONE)
          .registerShutdownHook(false)
          .properties("spring.config.name=outbox", "NODE_URL=" + node.url());
  private TestDatabase database;
  private ConfigurableApplicationContext context;
  private WithCommit withCommit;
  private TransactionTemplate transactions;

  private void start(String server, String... arguments) throws SQLException {
    database = new TestDatabase(server, 0);
    database.observer().execute("CREATE TABLE seat (id varchar(9) PRIMARY KEY)");
    Database.of(new DriverManagerDataSource(database.jdbcUrl())).installOutbox();
    node.kill();
    context = application.properties("spring.datasource.url=" + database.jdbcUrl()).run(arguments);
    withCommit = context.getBean(WithCommit.class);
    transactions = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
  }

  @AfterEach
  void stop() throws SQLException {
    if (context != null) {
      context.close();
    }
    database.close();
  }

  @ParameterizedTest
  @ValueSource(strings = {POSTGRES, "HANDFAST_TEST_MYSQL"})
  void itJoinsSpringsManagerForJdbc(String server) throws SQLException {
    application.resourceLoader(new DefaultResourceLoader(new WithoutJpa()));
    start(server);
    assertInstanceOf(DataSourceTransactionManager.class, transactions.getTransactionManager());
    assertEquals("HikariDataSource", context.getBean(DataSource.class).getClass().getSimpleName());
    assertTrue(context.containsBean("handfastHealthIndicator"));
    assertJoinsOnlyOpenTransactions();
    assertThrows(UnreachableException.class, () -> context.getBean(Handfast.class).cancel("a", ""));

    database.observer().execute("DROP TABLE handfast_outbox");
    var failure = assertThrows(BadSqlGrammarException.class, () -> book("C3"));
    assertTrue(failure.getMessage().contains("handfast outbox schema"), failure.getMessage());
    assertEquals(1, count(database.observer(), "seat"));
  }

  @Test
  void itJoinsSpringsManagerForJpa() throws SQLException {
    start(POSTGRES);
    assertInstanceOf(JpaTransactionManager.class, transactions.getTransactionManager());
    assertEquals(0, context.getBeanNamesForType(HandfastTransactionManager.class).length);
    assertJoinsOnlyOpenTransactions();
    assertFlushesFirst(withCommit);

    WithCommit ofEntities = context.getBean(Handfast.class).withCommit(entities());
    assertFlushesFirst(ofEntities);
    assertThrows(IllegalStateException.class, () -> ofEntities.cancel("a", ""));
    try (EntityManager own = context.getBean(EntityManagerFactory.class).createEntityManager()) {
      own.getTransaction().begin();
      context.getBean(Handfast.class).withCommit(own).cancel("a", "");
      own.getTransaction().commit();
    }
    var sessions = context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class);
    sessions.inStatelessTransaction(
        session -> context.getBean(Handfast.class).withCommit(session).cancel("b", ""));
    assertEquals(3, ofEntities.requests().size());
  }

  @ParameterizedTest
  @ValueSource(classes = {DeclaredJdbcManager.class, DeclaredJpaManager.class})
  void itJoinsADeclaredManager(Class<?> configuration) throws SQLException {
    application.sources(configuration);
    start(POSTGRES);
    assertJoinsOnlyOpenTransactions();
    WithCommit ofEntities = context.getBean(Handfast.class).withCommit(entities());
    afterEachEnd(() -> assertThrows(IllegalStateException.class, () -> ofEntities.cancel("a", "")));
  }

  @Test
  void itJoinsAManagerThatIsNoBean() throws SQLException {
    application.resourceLoader(new DefaultResourceLoader(new WithoutJpa()));
    start(POSTGRES);
    transactions =
        new TransactionTemplate(
            new DataSourceTransactionManager(context.getBean(DataSource.class)));
    transactions.executeWithoutResult(status -> withCommit.cancel("a", ""));
    assertRefusedAfterTheEnd();
    assertEquals(1, withCommit.requests().size());
  }

  @Test
  void itJoinsHandfastsManagerToo() throws SQLException {
    start(POSTGRES, "--handfast.transaction-manager=true");
    assertInstanceOf(HandfastTransactionManager.class, transactions.getTransactionManager());
    assertJoinsOnlyOpenTransactions();
    assertFlushesFirst(withCommit);
  }

  @Test
  void aSagaThatTheNodeRefusesLaterBreaksLiveness() throws SQLException {
    Saga<Booking> other = Saga.of("booking", 1, Booking.class);
    other.external("other", call -> {});
    node.worker(other).close();
    application.resourceLoader(new DefaultResourceLoader(new WithoutJpa()));
    start(POSTGRES);
    var availability = context.getBean(ApplicationAvailability.class);
    assertEquals(LivenessState.CORRECT, availability.getLivenessState());
    node.start();
    Backoff backoff = new Backoff(Duration.ofMillis(10), Duration.ofMinutes(2));
    while (availability.getLivenessState() != LivenessState.BROKEN) {
      assertTrue(backoff.pause());
    }
  }

  @Test
  void resourcesNeedHandfastsManager() {
    application.resourceLoader(new DefaultResourceLoader(new WithoutJpa()));
    var failure =
        assertThrows(
            RuntimeException.class, () -> start(POSTGRES, "--handfast.resources.dataSource=a"));
    String why = NestedExceptionUtils.getMostSpecificCause(failure).getMessage();
    assertTrue(why.startsWith("`handfast.resources` needs"), why);
  }

  private Run book(String seat) {
    return context.getBean(Bookings.class).book(new Booking(seat, seat));
  }

  private EntityManager entities() {
    var factory = context.getBean(EntityManagerFactory.class);
    return SharedEntityManagerCreator.createSharedEntityManager(factory);
  }

  private static int count(JdbcTemplate jdbc, String table) {
    return jdbc.queryForObject("SELECT count(*) FROM " + table, Integer.class);
  }

  private void assertRefused() {
    assertThrows(IllegalTransactionStateException.class, () -> withCommit.cancel("a", ""));
  }

  private void assertRefusedAfterTheEnd() {
    afterEachEnd(this::assertRefused);
    // A @Transactional method takes part in the transaction that has ended.
    afterEachEnd(() -> transactions.executeWithoutResult(status -> assertRefused()));
    afterEachEnd(
        () -> assertThrows(IllegalTransactionStateException.class, this::cancelOnConnection));
    transactions.executeWithoutResult(
        status -> {
          cancelOnConnection();
          status.setRollbackOnly();
        });
  }

  private void cancelOnConnection() {
    ConnectionCallback<Void> cancel =
        connection -> {
          context.getBean(Handfast.class).withCommit(connection).cancel("a", "");
          return null;
        };
    context.getBean(JdbcTemplate.class).execute(cancel);
  }

  /** Runs the check in the callbacks after a commit, a rollback, and a commit that has failed. */
  private void afterEachEnd(Runnable check) {
    // Spring only logs what `afterCompletion` throws.
    List<Object> results = new ArrayList<>();
    TransactionSynchronization late =
        new TransactionSynchronization() {
          @Override
          public int getOrder() {
            return HIGHEST_PRECEDENCE;
          }

          @Override
          public void afterCommit() {
            afterCompletion(STATUS_COMMITTED);
          }

          @Override
          public void afterCompletion(int status) {
            try {
              check.run();
              results.add("passed");
            } catch (AssertionError | RuntimeException e) {
              results.add(e);
            }
          }
        };
    TransactionSynchronization veto =
        new TransactionSynchronization() {
          @Override
          public void beforeCommit(boolean isReadOnly) {
            throw new ArithmeticException();
          }
        };
    Consumer<TransactionSynchronization> register =
        TransactionSynchronizationManager::registerSynchronization;
    transactions.executeWithoutResult(status -> register.accept(late));
    transactions.executeWithoutResult(
        status -> {
          register.accept(late);
          status.setRollbackOnly();
        });
    assertThrows(
        ArithmeticException.class,
        () -> transactions.executeWithoutResult(status -> List.of(late, veto).forEach(register)));
    assertEquals(List.of("passed", "passed", "passed", "passed"), results);
  }

  private void assertJoinsOnlyOpenTransactions() {
    book("A1");
    transactions.executeWithoutResult(
        status -> {
          book("B2");
          assertEquals(2, withCommit.requests().size());
          status.setRollbackOnly();
        });

    assertRefused();
    var readOnly = new TransactionTemplate(transactions.getTransactionManager());
    readOnly.setReadOnly(true);
    readOnly.executeWithoutResult(status -> assertRefused());
    if (transactions.getTransactionManager() instanceof HandfastTransactionManager) {
      // Under this manager, a method that a callback calls gets a new transaction.
      afterEachEnd(this::assertRefused);
    } else {
      assertRefusedAfterTheEnd();
    }
    var fresh = new TransactionTemplate(transactions.getTransactionManager());
    fresh.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
    afterEachEnd(
        () ->
            fresh.executeWithoutResult(
                status -> {
                  withCommit.cancel("a", "");
                  assertEquals(2, withCommit.requests().size());
                  status.setRollbackOnly();
                }));
    var elsewhere =
        new DataSourceTransactionManager(new DriverManagerDataSource(database.jdbcUrl()));
    new TransactionTemplate(elsewhere)
        .executeWithoutResult(
            status -> {
              count(context.getBean(JdbcTemplate.class), "seat");
              assertRefused();
            });

    List<Optional<String>> gids = withCommit.requests().stream().map(OutboxRequest::gid).toList();
    assertEquals(List.of(Optional.of("booking-A1")), gids);
  }

  private void assertFlushesFirst(WithCommit outbox) {
    JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
    transactions.executeWithoutResult(
        status -> {
          entities().persist(new Seat("F6"));
          assertEquals(1, count(jdbc, "seat"));
          outbox.cancel("a", "");
          assertEquals(2, count(jdbc, "seat"));
          assertEquals(2, count(jdbc, "handfast_outbox"));
          status.setRollbackOnly();
        });
    assertEquals(1, count(database.observer(), "handfast_outbox"));
  }
}
