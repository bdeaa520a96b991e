package dev.handfast.benchmark;

import com.arjuna.ats.arjuna.common.ObjectStoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.arjPropertyManager;
import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.spring.HandfastAutoConfiguration;
import dev.snowdrop.boot.narayana.autoconfigure.NarayanaAutoConfiguration;
import io.agroal.narayana.NarayanaTransactionIntegration;
import io.agroal.springframework.boot.AgroalDataSource;
import java.nio.file.Path;
import java.util.Map;
import java.util.function.BiFunction;
import javax.sql.DataSource;
import org.mariadb.jdbc.MariaDbDataSource;
import org.postgresql.xa.PGXADataSource;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.jta.JtaTransactionManager;

/** Starts {@link Transfers} with each transaction manager, and the pool that its manual advises. */
final class Applications {
  static final int CONNECTIONS = 32;

  private Applications() {}

  @EnableTransactionManagement
  @ImportAutoConfiguration(HandfastAutoConfiguration.class)
  static final class WithHandfast {}

  @EnableTransactionManagement
  @ImportAutoConfiguration(NarayanaAutoConfiguration.class)
  static final class WithNarayana {}

  @EnableTransactionManagement
  static final class WithSpring {
    @Bean
    static JdbcTransactionManager transactionManager(DataSource payers) {
      return new JdbcTransactionManager(payers);
    }
  }

  static ConfigurableApplicationContext spring(Bank payers, Bank payees) {
    return start(WithSpring.class, Map.of(), payers, payees, (beans, bank) -> hikari(bank));
  }

  static ConfigurableApplicationContext handfast(Bank payers, Bank payees, String node) {
    Map<String, Object> properties =
        Map.of(
            "handfast.url", node,
            "handfast.resources.payers", "payers",
            "handfast.resources.payees", "payees");
    return start(WithHandfast.class, properties, payers, payees, (beans, bank) -> hikari(bank));
  }

  static ConfigurableApplicationContext narayana(Bank payers, Bank payees, Path log) {
    // It would open a port, for the recovery managers of other processes.
    arjPropertyManager.getCoordinatorEnvironmentBean().setTransactionStatusManagerEnable(false);
    Map<String, Object> properties = Map.of("narayana.log-dir", log.toString());
    var context = start(WithNarayana.class, properties, payers, payees, Applications::agroal);
    ObjectStoreEnvironmentBean store = arjPropertyManager.getObjectStoreEnvironmentBean();
    if (!store.isObjectStoreSync() || !store.isTransactionSync()) {
      throw new IllegalStateException("Narayana does not sync its log");
    }
    return context;
  }

  private static DataSource hikari(Bank bank) {
    var pool = new HikariDataSource();
    pool.setJdbcUrl(bank.jdbcUrl());
    pool.setMaximumPoolSize(CONNECTIONS);
    return pool;
  }

  private static DataSource agroal(ApplicationContext beans, Bank bank) {
    var jta = beans.getBean(JtaTransactionManager.class);
    var pool = new AgroalDataSource();
    Class<?> driver = bank.isPostgres() ? PGXADataSource.class : MariaDbDataSource.class;
    pool.setDriverClassName(driver.getName());
    pool.setUrl(bank.jdbcUrl());
    pool.setMinSize(CONNECTIONS);
    pool.setMaxSize(CONNECTIONS);
    pool.setJtaTransactionIntegration(
        new NarayanaTransactionIntegration(
            jta.getTransactionManager(), jta.getTransactionSynchronizationRegistry(), bank.name()));
    return pool;
  }

  private static ConfigurableApplicationContext start(
      Class<?> configuration,
      Map<String, Object> properties,
      Bank payers,
      Bank payees,
      BiFunction<ApplicationContext, Bank, DataSource> pools) {
    ApplicationContextInitializer<GenericApplicationContext> addBeans =
        beans -> {
          beans.registerBean("payers", DataSource.class, () -> pools.apply(beans, payers));
          beans.registerBean("payees", DataSource.class, () -> pools.apply(beans, payees));
          beans.registerBean(
              Transfers.class,
              () ->
                  new Transfers(
                      beans.getBean("payers", DataSource.class),
                      beans.getBean("payees", DataSource.class)));
        };
    return new SpringApplicationBuilder(configuration)
        .initializers(addBeans)
        .properties(properties)
        .properties("spring.main.banner-mode=off", "logging.level.root=warn")
        .run();
  }
}
