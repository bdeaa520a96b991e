package dev.handfast.spring.shop;

import dev.handfast.Handfast;
import dev.handfast.NewEvent;
import dev.handfast.OnExhausted;
import dev.handfast.Retry;
import dev.handfast.event.ConsumerGroup;
import dev.handfast.event.EventFilter;
import dev.handfast.event.GroupWorker;
import dev.handfast.idempotency.KeyRule;
import dev.handfast.saga.Saga;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.Refused;
import dev.handfast.service.Service;
import dev.handfast.spring.stock.Entry;
import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import java.math.BigDecimal;
import java.security.Principal;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.scheduling.annotation.EnableAsync;

/** Boot configures the ledger by itself; the other databases are added as its manual shows. */
@EnableAsync
@SpringBootApplication(proxyBeanMethods = false)
class ShopApplication {
  record Payment() {}

  @Bean(defaultCandidate = false)
  @Qualifier("stock")
  DataSource stockDataSource(@Value("${STOCK_JDBC}") String url) {
    return DataSourceBuilder.create().url(url).build();
  }

  @Bean(defaultCandidate = false)
  @Qualifier("stock")
  JdbcClient stockClient(@Qualifier("stock") DataSource source) {
    return JdbcClient.create(source);
  }

  @Bean(defaultCandidate = false)
  LocalContainerEntityManagerFactoryBean stockUnit(@Qualifier("stock") DataSource source) {
    var unit = new LocalContainerEntityManagerFactoryBean();
    unit.setPersistenceUnitName("stock");
    unit.setDataSource(source);
    unit.setPackagesToScan(Entry.class.getPackageName());
    unit.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
    unit.setJpaPropertyMap(Map.of("hibernate.hbm2ddl.auto", "create"));
    return unit;
  }

  /** It is no resource of the node. */
  @Bean(defaultCandidate = false)
  DataSource notesDataSource(@Value("${NOTES_JDBC}") String url) {
    return DataSourceBuilder.create().url(url).build();
  }

  @Bean("/charges")
  Handler charge(Service service, DataSource ledger, Accounts accounts) {
    return service.step(
        Database.of(ledger),
        (connection, call) -> {
          Order order = call.body(Order.class);
          Account account =
              accounts.findById(order.account()).orElseThrow(() -> new Refused("no account"));
          account.debit(order.price());
          return Map.of("paid", order.price());
        });
  }

  @Bean
  Saga<Order> signUp(DataSource ledger, Accounts accounts) {
    Saga<Order> saga = Saga.of("sign-up", 1, "shop", Order.class);
    saga.transaction(
        "open",
        Database.of(ledger),
        (connection, call) -> accounts.save(new Account(call.input().account(), 5)));
    return saga;
  }

  @Bean
  Saga<Payment> payment(DataSource ledger, Routes routes) {
    Saga<Payment> saga =
        Saga.of("payment", 1, "shop", Payment.class).onExhausted(OnExhausted.ABORT);
    saga.external(
            "charge",
            Void.class,
            Database.of(ledger),
            call -> {
              routes.work.run();
              return null;
            })
        .undo((call, nothing) -> routes.innerWork.run())
        .with(branch -> branch.retry(Retry.create().attempts(1)));
    return saga;
  }

  /** Authenticates by a header that no rule names, at the place of Spring Security's filter. */
  @Bean
  FilterRegistrationBean<Filter> apiKeys() {
    Filter filter =
        (request, response, chain) -> {
          var authenticated =
              new HttpServletRequestWrapper((HttpServletRequest) request) {
                @Override
                public Principal getUserPrincipal() {
                  String user = getHeader("X-Api-Key");
                  return user == null ? null : () -> user;
                }
              };
          chain.doFilter(authenticated, response);
        };
    var registration = new FilterRegistrationBean<>(filter);
    registration.addUrlPatterns("/keyed/status/*");
    registration.setOrder(-100);
    return registration;
  }

  @Bean
  @org.springframework.core.annotation.Order(1)
  KeyRule requiredKeys() {
    return KeyRule.of("/keyed/{*rest}").keyRequired().requestBytesMax(1000).responseBytesMax(1000);
  }

  @Bean
  @org.springframework.core.annotation.Order(2)
  KeyRule longRequests() {
    return KeyRule.of("POST /long").waitAtMost(Duration.ZERO).acceptIfRunning();
  }

  @Bean
  KeyRule payments() {
    return KeyRule.of("POST /payments").keyRequired().lease(Duration.ofSeconds(10));
  }

  /** The filter must leave a handler's route alone, even if a rule names it. */
  @Bean
  KeyRule stepRoute() {
    return KeyRule.of("/step");
  }

  /**
   * The node's calls to the other controllers have keys, whose requests other tests would count.
   */
  @Bean
  KeyRule otherRoutes() {
    return KeyRule.all().keyHeader("Unused-Key");
  }

  @Bean
  GroupWorker billing(Handfast hf, DataSource ledger, Accounts accounts) {
    ConsumerGroup group = ConsumerGroup.of("billing", EventFilter.all().types("OrderPlaced"));
    return GroupWorker.participant(
        hf,
        group,
        Database.of(ledger),
        (connection, event) -> {
          Order order = event.data(Order.class);
          accounts.findById(order.account()).orElseThrow().debit(order.price());
          return List.of(NewEvent.of(event.stream(), "OrderBilled"));
        });
  }

  @Bean("/step")
  Handler anyStep(Service service, DataSource ledger, Routes routes) {
    return service.step(
        Database.of(ledger),
        (connection, call) -> {
          routes.work.run();
          return BigDecimal.ONE;
        });
  }
}
