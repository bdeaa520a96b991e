package dev.handfast.spring.shop;

import dev.handfast.Handfast;
import dev.handfast.Request;
import dev.handfast.spring.clinic.ClinicApplication;
import dev.handfast.spring.clinic.Owners;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.EntityManagerFactory;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.Map;
import java.util.UUID;
import javax.sql.DataSource;
import org.springframework.beans.factory.config.BeanDefinitionCustomizer;
import org.springframework.beans.factory.support.AbstractBeanDefinition;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.boot.web.servlet.ServletRegistrationBean;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.PlatformTransactionManager;

/** The running clinic, under Spring's own managers or under Handfast's. It uses the shop's node. */
final class Clinic implements AutoCloseable {
  private static final HttpClient HTTP =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

  final ConfigurableApplicationContext beans;
  final String url;
  final Owners owners;
  final JdbcTemplate sql;
  final JdbcTemplate mysql;
  final EntityManagerFactory archive;
  final PlatformTransactionManager manager;
  final PlatformTransactionManager jdbcManager;
  final PlatformTransactionManager mysqlManager;
  final PlatformTransactionManager archiveManager;
  private final boolean hasHandfast;
  private volatile Work requestWork;
  private volatile Exception requestFailure;

  Clinic(boolean hasHandfast, String jdbcUrl) {
    this.hasHandfast = hasHandfast;
    ApplicationContextInitializer<GenericApplicationContext> more = this::addBeans;
    beans =
        new SpringApplicationBuilder(ClinicApplication.class)
            .initializers(more)
            .registerShutdownHook(false)
            .properties("spring.config.name=clinic", "handfast.enabled=" + hasHandfast)
            .properties("spring.datasource.url=" + jdbcUrl)
            .properties("handfast.url=" + Shop.get().proxy.url())
            .run();
    url = "http://127.0.0.1:" + beans.getEnvironment().getProperty("local.server.port");
    owners = beans.getBean(Owners.class);
    sql = new JdbcTemplate(beans.getBean("dataSource", DataSource.class));
    mysql = new JdbcTemplate(beans.getBean("mysql", DataSource.class));
    archive = beans.getBean("archiveUnit", EntityManagerFactory.class);
    manager = beans.getBean(PlatformTransactionManager.class);
    jdbcManager = hasHandfast ? manager : new JdbcTransactionManager(sql.getDataSource());
    mysqlManager = hasHandfast ? manager : new JdbcTransactionManager(mysql.getDataSource());
    archiveManager = hasHandfast ? manager : new JpaTransactionManager(archive);
  }

  private void addBeans(GenericApplicationContext context) {
    BeanDefinitionCustomizer extra =
        bean -> ((AbstractBeanDefinition) bean).setDefaultCandidate(false);
    context.registerBean("mysql", DataSource.class, () -> pool(Shop.get().stock.jdbcUrl()), extra);
    context.registerBean("archive", DataSource.class, () -> pool(newH2()), extra);
    context.registerBean(
        "archiveUnit",
        LocalContainerEntityManagerFactoryBean.class,
        () -> {
          var unit = new LocalContainerEntityManagerFactoryBean();
          unit.setPersistenceUnitName("archive");
          unit.setDataSource(context.getBean("archive", DataSource.class));
          unit.setPackagesToScan(Entry.class.getPackageName());
          unit.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
          unit.setJpaPropertyMap(Map.of("hibernate.hbm2ddl.auto", "create"));
          return unit;
        },
        extra);
    context.registerBean(
        ServletRegistrationBean.class, () -> new ServletRegistrationBean<>(new Route(), "/work"));
  }

  static String newH2() {
    return "jdbc:h2:mem:" + UUID.randomUUID();
  }

  private static DataSource pool(String url) {
    return DataSourceBuilder.create().url(url).build();
  }

  /** Under Handfast, the transaction then commits through the node. */
  void addSecondParticipant() {
    if (hasHandfast) {
      mysql.execute("DO 1");
    }
  }

  /** Under Handfast, the work runs in a block. */
  void inBlock(Work work) throws Exception {
    if (hasHandfast) {
      beans.getBean(Handfast.class).transaction(Request.create(), tx -> work.run());
    } else {
      work.run();
    }
  }

  /** Runs the work in a request. Under Handfast, that joins the transaction of its caller. */
  void inRequest(Work work) throws Exception {
    requestWork = work;
    requestFailure = null;
    var request = HttpRequest.newBuilder(URI.create(url + "/work")).build();
    try {
      if (hasHandfast) {
        beans
            .getBean(Handfast.class)
            .transaction(Request.create(), tx -> tx.send(HTTP, request, BodyHandlers.discarding()));
      } else {
        HTTP.send(request, BodyHandlers.discarding());
      }
    } catch (RuntimeException e) {
      requestFailure = requestFailure == null ? e : requestFailure;
    }
    if (requestFailure != null) {
      throw requestFailure;
    }
  }

  @SuppressWarnings("serial")
  private final class Route extends HttpServlet {
    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response) {
      try {
        requestWork.run();
      } catch (Exception e) {
        requestFailure = e;
        response.setStatus(500);
      }
    }
  }

  @Override
  public void close() {
    beans.close();
  }
}
