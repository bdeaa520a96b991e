package dev.handfast.spring.outbox;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.AbortedException;
import dev.handfast.Block;
import dev.handfast.Fence;
import dev.handfast.Handfast;
import dev.handfast.ProblemException;
import dev.handfast.Request;
import dev.handfast.SagaRun;
import dev.handfast.WithCommit;
import dev.handfast.saga.Effect;
import dev.handfast.saga.Saga;
import dev.handfast.service.Database;
import dev.handfast.service.Refused;
import dev.handfast.spring.shop.TestDatabase;
import dev.handfast.test.HandfastNode;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.orm.jpa.AbstractEntityManagerFactoryBean;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Spring's beans in steps and blocks, under Spring's own transaction managers. */
@Timeout(300)
class SpringsManagerTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  record Order() {}

  @EnableAutoConfiguration
  static class Application {}

  @TestInstance(TestInstance.Lifecycle.PER_CLASS)
  abstract static class Scenarios {
    final List<String> heard = new CopyOnWriteArrayList<>();
    ConfigurableApplicationContext context;
    TransactionTemplate transactions;
    JdbcTemplate jdbc;
    Handfast hf;
    private TestDatabase database;

    abstract String server();

    abstract void configure(SpringApplicationBuilder application);

    /** Adds a seat, as the application's code does that knows nothing of Handfast. */
    abstract void add(String seat);

    abstract boolean has(String seat);

    @BeforeAll
    void start() throws SQLException {
      database = new TestDatabase(server(), 0);
      database.observer().execute("CREATE TABLE seat (id varchar(9) PRIMARY KEY)");
      var application =
          new SpringApplicationBuilder(Application.class)
              .web(WebApplicationType.NONE)
              .registerShutdownHook(false)
              .properties("spring.config.name=outbox", "NODE_URL=" + node.url())
              .properties("spring.datasource.url=" + database.jdbcUrl());
      configure(application);
      context = application.run();
      transactions = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
      jdbc = context.getBean(JdbcTemplate.class);
      hf = context.getBean(Handfast.class);
      pool().install();
      pool().installOutbox();
    }

    @AfterAll
    void stop() throws SQLException {
      context.close();
      database.close();
    }

    @BeforeEach
    void clear() {
      heard.clear();
      database.observer().execute("DELETE FROM seat");
      database.observer().execute("DELETE FROM handfast_outbox");
    }

    private Database pool() {
      return Database.of(context.getBean(DataSource.class));
    }

    List<String> seats() {
      return database.observer().queryForList("SELECT id FROM seat ORDER BY id", String.class);
    }

    /** Returns the state in which the run ends. */
    String runStep(Effect<Order> work) {
      String name = UUID.randomUUID().toString();
      Saga<Order> saga = Saga.of(name, 1, Order.class);
      saga.transaction("step", pool(), (db, call) -> work.run(call));
      node.worker(saga);
      try {
        saga.start(hf, name, new Order());
      } catch (AbortedException early) {
        // A quick worker can abort the run before the response.
      }
      return node.fastForward(name);
    }

    @Test
    void aStepThatIsRetriedWritesOnce() {
      var attempts = new AtomicInteger();
      Effect<Order> work =
          call -> {
            int attempt = attempts.incrementAndGet();
            add("A" + attempt);
            jdbc.update("INSERT INTO seat VALUES (?)", "B" + attempt);
            context.getBean(WithCommit.class).cancel("other", "");
            TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                  @Override
                  public void afterCommit() {
                    heard.add("committed " + seats());
                  }
                });
            if (attempt < 3) {
              throw new IllegalStateException("not yet");
            }
          };
      assertEquals("committed", runStep(work));
      assertEquals(List.of("A3", "B3"), seats());
      assertEquals(List.of("committed [A3, B3]"), heard);
      assertEquals(1, context.getBean(WithCommit.class).requests().size());
    }

    @Test
    void aRefusalLeavesOnlyTheWorkOutside() {
      Effect<Order> work =
          call -> {
            add("A");
            hf.outsideTransaction(() -> add("B"));
            jdbc.update("INSERT INTO seat VALUES ('C')");
            // The node has no such saga, so its refusal shows that the start was sent.
            assertThrows(ProblemException.class, () -> hf.startSaga(SagaRun.of("none")));
            throw new Refused("no");
          };
      assertEquals("aborted", runStep(work));
      assertEquals(List.of("B"), seats());
    }

    @Test
    void aStepCannotCommitByItself() {
      var attempts = new AtomicInteger();
      Effect<Order> work =
          call -> {
            jdbc.update("INSERT INTO seat VALUES (?)", "A" + attempts.incrementAndGet());
            if (attempts.get() == 1) {
              DataSourceUtils.getConnection(jdbc.getDataSource()).commit();
            }
          };
      assertEquals("committed", runStep(work));
      assertEquals(List.of("A2"), seats());
    }

    @Test
    void aLocalTransactionSetsTheMethodsOwnAside() {
      transactions.executeWithoutResult(
          status -> {
            add("A");
            try {
              pool()
                  .fenced(
                      new Fence("seats", 1), db -> jdbc.update("INSERT INTO seat VALUES ('B')"));
            } catch (SQLException e) {
              throw new IllegalStateException(e);
            }
            add("C");
            assertThrows(IllegalStateException.class, () -> hf.startSaga(SagaRun.of("none")));
            status.setRollbackOnly();
          });
      assertEquals(List.of("B"), seats());
    }

    @Test
    void inABlockBeansOnlyRead() {
      add("A");
      var pool = context.getBean(HikariDataSource.class).getHikariPoolMXBean();
      hf.transaction(
          Request.create(),
          tx -> {
            assertTrue(has("A"));
            assertEquals(0, pool.getActiveConnections());
            hf.outsideTransaction(() -> add("B"));
          });
      List<Block> blocks = List.of(tx -> add("C"), tx -> jdbc.execute("DELETE FROM seat"));
      for (Block block : blocks) {
        var abort =
            assertThrows(AbortedException.class, () -> hf.transaction(Request.create(), block));
        String why = NestedExceptionUtils.getMostSpecificCause(abort).getMessage();
        assertTrue(why.contains("outsideTransaction"), why);
      }
      assertEquals(List.of("A", "B"), seats());
      assertEquals(0, pool.getActiveConnections());
      assertEquals(Map.of(), TransactionSynchronizationManager.getResourceMap());
    }
  }

  @Nested
  class JdbcOnMysql extends Scenarios {
    @Override
    String server() {
      return "HANDFAST_TEST_MYSQL";
    }

    @Override
    void configure(SpringApplicationBuilder application) {
      application.resourceLoader(new DefaultResourceLoader(new OutboxApplicationTest.WithoutJpa()));
    }

    @Override
    void add(String seat) {
      transactions.executeWithoutResult(status -> jdbc.update("INSERT INTO seat VALUES (?)", seat));
    }

    @Override
    boolean has(String seat) {
      return !jdbc.queryForList("SELECT id FROM seat WHERE id = ?", seat).isEmpty();
    }
  }

  @Nested
  class JpaOnPostgres extends Scenarios {
    @Override
    String server() {
      return "HANDFAST_TEST_POSTGRES";
    }

    @Override
    void configure(SpringApplicationBuilder application) {}

    @Override
    void add(String seat) {
      context.getBean(Seats.class).save(new Seat(seat));
    }

    @Override
    boolean has(String seat) {
      return context.getBean(Seats.class).findById(seat).isPresent();
    }

    @Test
    void aStepsEntityManagerIsInitializedAsAnyOther() {
      var factory = context.getBean(AbstractEntityManagerFactoryBean.class);
      var manager = context.getBean(JpaTransactionManager.class);
      factory.setEntityManagerInitializer(entities -> heard.add("factory"));
      manager.setEntityManagerInitializer(entities -> heard.add("manager"));
      try {
        assertEquals("committed", runStep(call -> add("A")));
      } finally {
        factory.setEntityManagerInitializer(entities -> {});
        manager.setEntityManagerInitializer(entities -> {});
      }
      assertEquals(List.of("factory", "manager"), heard);
    }
  }
}
