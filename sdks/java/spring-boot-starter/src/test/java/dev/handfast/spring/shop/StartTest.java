package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.spring.HandfastAutoConfiguration;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.hibernate.boot.spi.SessionFactoryOptions;
import org.hibernate.cache.spi.support.RegionFactoryTemplate;
import org.hibernate.cache.spi.support.StorageAccess;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;

/** A configuration that would commit less than it seems to stops the start. */
class StartTest {
  private static final String URL = "http://127.0.0.1:1"; // It is never called.

  private static String failureOf(
      Map<String, Object> properties, Consumer<AnnotationConfigApplicationContext> more) {
    try (var context = new AnnotationConfigApplicationContext()) {
      context
          .getEnvironment()
          .getPropertySources()
          .addFirst(new MapPropertySource("test", properties));
      context.registerBean("pool", DataSource.class, () -> new DriverManagerDataSource());
      more.accept(context);
      context.register(HandfastAutoConfiguration.class);
      context.refresh();
      return "none";
    } catch (RuntimeException e) {
      return NestedExceptionUtils.getMostSpecificCause(e).getMessage();
    }
  }

  private static void assertNames(String part, String failure) {
    assertTrue(failure.contains(part), failure);
  }

  private static void addOwnManager(AnnotationConfigApplicationContext context) {
    context.registerBean(
        "own",
        DataSourceTransactionManager.class,
        () -> new DataSourceTransactionManager(context.getBean("pool", DataSource.class)));
  }

  @Test
  void aSecondManagerNeedsAnIgnoredDataSource() {
    assertNames("`own`", failureOf(Map.of(), StartTest::addOwnManager));
    assertEquals(
        "none",
        failureOf(Map.of("handfast.ignored-data-sources", "pool"), StartTest::addOwnManager));
  }

  @Test
  void aManagerWithTheStartersNameIsExplained() {
    for (boolean mayOverride : new boolean[] {false, true}) {
      Consumer<AnnotationConfigApplicationContext> addManager =
          context -> {
            context.setAllowBeanDefinitionOverriding(mayOverride);
            context.registerBean(
                "transactionManager",
                DataSourceTransactionManager.class,
                () -> new DataSourceTransactionManager(context.getBean("pool", DataSource.class)));
          };
      assertNames("`transactionManager`: remove it", failureOf(Map.of(), addManager));
    }
  }

  @Test
  void anUnknownKeyListsTheDataSources() {
    Map<String, Object> properties = Map.of("handfast.url", URL, "handfast.resources.pol", "a");
    assertNames("The DataSource beans are [pool]", failureOf(properties, c -> {}));
  }

  private static void addUnit(AnnotationConfigApplicationContext context, Map<String, ?> settings) {
    context.registerBean(
        "unit",
        LocalContainerEntityManagerFactoryBean.class,
        () -> {
          var unit = new LocalContainerEntityManagerFactoryBean();
          unit.setDataSource(context.getBean("pool", DataSource.class));
          unit.setPackagesToScan(Entry.class.getPackageName());
          unit.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
          unit.setJpaPropertyMap(settings);
          unit.setJpaPropertyMap(
              Map.of(
                  "hibernate.boot.allow_jdbc_metadata_access",
                  "false",
                  "jakarta.persistence.database-product-name",
                  "PostgreSQL"));
          return unit;
        });
  }

  @Test
  void aJpaTransactionManagerIsRefused() {
    assertNames(
        "`own`",
        failureOf(
            Map.of(),
            context -> {
              addUnit(context, Map.of());
              context.registerBean(
                  "own",
                  JpaTransactionManager.class,
                  () -> new JpaTransactionManager(context.getBean(EntityManagerFactory.class)));
            }));
  }

  @Test
  void aCalledServiceCannotHaveASecondLevelCache() {
    Map<String, Object> properties = Map.of("handfast.url", URL, "handfast.join.paths", "/*");
    var cache = Map.of("hibernate.cache.region.factory_class", new UnusedCache());
    assertNames("second-level cache", failureOf(properties, context -> addUnit(context, cache)));
  }

  private static String failureOfJoining(String paths) {
    return failureOf(Map.of("handfast.url", URL, "handfast.join.paths", paths), c -> {});
  }

  @Test
  void pathsThatJoinAreServletPatterns() {
    assertNames("`/stock/**`", failureOfJoining("/stock/**"));
    assertNames("`/stock/{id}`", failureOfJoining("/work,/stock/{id}"));
    assertNames("`/*/stock/*`", failureOfJoining("/*/stock/*"));
    assertEquals("none", failureOfJoining("/*,/stock/*,/work,*.do"));
  }

  @SuppressWarnings("serial")
  private static final class UnusedCache extends RegionFactoryTemplate {
    @Override
    protected void prepareForUse(SessionFactoryOptions options, Map<String, Object> settings) {}

    @Override
    protected void releaseFromUse() {}

    @Override
    protected StorageAccess createQueryResultsRegionStorageAccess(
        String name, SessionFactoryImplementor factory) {
      throw new UnsupportedOperationException();
    }

    @Override
    protected StorageAccess createTimestampsRegionStorageAccess(
        String name, SessionFactoryImplementor factory) {
      throw new UnsupportedOperationException();
    }
  }

  @Test
  void anUnresolvedPlaceholderIsNoSecretOrPath() {
    assertEquals("none", failureOf(Map.of("handfast.token", "${UNSET_TOKEN}"), c -> {}));
    for (String name : List.of("token-file", "signing-secret", "old-signing-secret")) {
      for (String value : List.of("${UNSET_SIGNING_SECRET}", "shop-${shop.unset-secret}")) {
        assertNames("placeholder", failureOf(Map.of("handfast." + name, value), c -> {}));
      }
    }
    String secret = "handfast.signing-secret";
    String old = "handfast.old-signing-secret";
    assertNames(
        old, failureOf(Map.of(secret, "0123456789abcdef", old, "${UNSET_OLD_SECRET}"), c -> {}));
    assertEquals(
        "none",
        failureOf(Map.of(secret, "0123456789abcdef", old, "${UNSET_OLD_SECRET:}"), c -> {}));
  }

  @Test
  void misspelledOrMissingPropertiesAreNamed() {

    assertNames(
        "handfast.resource.pool", failureOf(Map.of("handfast.resource.pool", "a"), c -> {}));
    assertNames("handfast.url", failureOf(Map.of("handfast.resources.pool", "a"), c -> {}));
    assertNames(
        "`pol`", failureOf(Map.of("handfast.url", URL, "handfast.resources.pol", "a"), c -> {}));
  }
}
