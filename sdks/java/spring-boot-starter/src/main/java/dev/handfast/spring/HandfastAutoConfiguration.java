package dev.handfast.spring;

import dev.handfast.BlockRunner;
import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.event.EventConsumer;
import dev.handfast.event.EventStore;
import dev.handfast.internal.Internals;
import dev.handfast.lock.Locks;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.Worker;
import dev.handfast.service.CallHook;
import dev.handfast.service.ErrorDescriber;
import dev.handfast.service.Service;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Supplier;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.boot.web.servlet.ServletContextInitializer;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Primary;
import org.springframework.context.event.EventListenerFactory;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.Order;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.function.SingletonSupplier;
import org.springframework.web.servlet.handler.MappedInterceptor;

/** Makes the starter's beans from {@link HandfastProperties}. */
@AutoConfiguration(
    // As strings, because the packages differ between Boot 3 and 4.
    beforeName = {
      "org.springframework.boot.autoconfigure.jdbc.DataSourceTransactionManagerAutoConfiguration",
      "org.springframework.boot.autoconfigure.orm.jpa.HibernateJpaAutoConfiguration",
      "org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration",
      "org.springframework.boot.autoconfigure.transaction.jta.JtaAutoConfiguration",
      "org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration",
      "org.springframework.boot.jdbc.autoconfigure.DataSourceTransactionManagerAutoConfiguration",
      "org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration",
      "org.springframework.boot.transaction.jta.autoconfigure.JtaAutoConfiguration"
    })
@ConditionalOnProperty(name = "handfast.enabled", matchIfMissing = true)
@EnableConfigurationProperties(HandfastProperties.class)
@Import({
  CodecConfiguration.class,
  IdempotencyConfiguration.class,
  OutboxConfiguration.class,
  LivenessReporter.class,
  EarlyTestProperties.class
})
public final class HandfastAutoConfiguration {
  private HandfastAutoConfiguration() {}

  /** Post-processors are made before all other beans, so they must not ask for those yet. */
  private static <T> Supplier<T> later(BeanFactory beans, Class<T> type) {
    return SingletonSupplier.of(() -> beans.getBean(type));
  }

  private static HandfastProperties earlyProperties(Environment environment) {
    return Binder.get(environment).bindOrCreate("handfast", HandfastProperties.class);
  }

  private static boolean isCalledService(Environment environment) {
    HandfastProperties.Join join = earlyProperties(environment).join();
    return !join.paths().isEmpty() || !join.optionalPaths().isEmpty();
  }

  @Bean
  @Primary
  @Conditional(IsWantedAndNameIsFree.class)
  static HandfastTransactionManager transactionManager(BeanFactory beans, Environment environment) {
    Supplier<Handfast> client = later(beans, Handfast.class);
    var manager = new HandfastTransactionManager(client);
    String timeout = environment.getProperty("spring.transaction.default-timeout");
    if (timeout != null) {
      Duration time = DurationStyle.detectAndParse(timeout, ChronoUnit.SECONDS);
      manager.setDefaultTimeout(Math.toIntExact(time.toSeconds()));
    }
    return manager;
  }

  /** Spring's own refusal recommends overriding, which would silently drop the other bean. */
  static final class IsWantedAndNameIsFree implements Condition {
    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata method) {
      if (!ConditionalOnOwnManager.IsOn.in(context.getEnvironment())) {
        return false;
      } else if (context.getRegistry().containsBeanDefinition("transactionManager")) {
        throw new IllegalStateException(
            "Handfast brings its own transaction manager, which commits all databases as one, "
                + "and the application has a bean `transactionManager`: remove it, or rename it "
                + "and list its DataSource in `handfast.ignored-data-sources`; to use only "
                + "the outbox table, set `handfast.transaction-manager=false`");
      }
      return true;
    }
  }

  /** Apart from the manager, because a listener may need a DataSource, which needs the manager. */
  @Bean
  @ConditionalOnOwnManager
  static SmartInitializingSingleton handfastExecutionListeners(
      HandfastTransactionManager manager,
      ObjectProvider<TransactionExecutionListener> listeners,
      BeanFactory beans) {
    return () -> {
      manager.setTransactionExecutionListeners(new ArrayList<>(listeners.orderedStream().toList()));
      customize(manager, beans);
      manager.listenWith(manager.getTransactionExecutionListeners().stream().distinct().toList());
    };
  }

  /** Applies the TransactionManagerCustomizer beans, whose package differs between Boot 3 and 4. */
  private static void customize(HandfastTransactionManager manager, BeanFactory beans) {
    String name = "platformTransactionManagerCustomizers";
    if (beans.containsBean(name)) {
      Object customizers = beans.getBean(name);
      var customize =
          ClassUtils.getMethod(customizers.getClass(), "customize", TransactionManager.class);
      ReflectionUtils.invokeMethod(customize, customizers, manager);
      // A rollback cannot follow an unknown outcome, and would hide its exception.
      manager.setRollbackOnCommitFailure(false);
    }
  }

  @Bean
  @ConditionalOnOwnManager
  static DataSourcePostProcessor handfastDataSources(
      ListableBeanFactory beans, Environment environment) {
    return new DataSourcePostProcessor(beans, earlyProperties(environment));
  }

  @Bean
  @ConditionalOnOwnManager
  static EventListenerFactory handfastEventListenerFactory(BeanFactory beans) {
    return new OutcomeCallbacks.ListenerFactory(later(beans, HandfastTransactionManager.class));
  }

  /** An application that needs other options of the client declares this bean itself. */
  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnProperty("handfast.url")
  static Handfast.Builder handfastBuilder(HandfastProperties properties, JsonCodec codec) {
    Handfast.Builder builder = Handfast.builder(properties.url()).codec(codec);
    if (properties.tokenFile() == null) {
      return builder.token(properties.token());
    } else if (properties.token() != null) {
      throw new IllegalStateException("Set `handfast.token` or `handfast.token-file`, not both");
    }
    return builder.tokenFile(Path.of(properties.tokenFile()));
  }

  @Bean
  @ConditionalOnProperty("handfast.url")
  static Handfast handfast(
      Handfast.Builder builder,
      HandfastProperties properties,
      ObjectProvider<HandfastTransactionManager> managers,
      ObjectProvider<PlainPools> pools) {
    // The application's own builder may have set these.
    if (properties.startWithoutNode() != null) {
      builder.startWithoutNode(properties.startWithoutNode());
    }
    if (properties.failFast()) {
      builder.failFast(true);
    }
    HandfastTransactionManager manager = managers.getIfAvailable();
    BlockRunner runner = manager == null ? pools.getObject()::runBlock : manager::runBlock;
    Handfast client = builder.blockRunner(runner).build();
    Internals.get()
        .setFramework(client, manager == null ? new SpringsManagers() : new OwnManager(manager));
    return client;
  }

  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnProperty("handfast.url")
  static Locks handfastLocks(Handfast client) {
    return new Locks(client);
  }

  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnProperty("handfast.url")
  static EventStore handfastEventStore(Handfast client) {
    return new EventStore(client);
  }

  @Bean
  @ConditionalOnBean(EventConsumer.class)
  static ConsumerLifecycle handfastConsumerLifecycle(ApplicationContext context) {
    return new ConsumerLifecycle(context);
  }

  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnProperty("handfast.signing-secret")
  static Service handfastService(
      HandfastProperties properties,
      JsonCodec codec,
      ObjectProvider<CallHook> hooks,
      ObjectProvider<ErrorDescriber> describers) {
    String old = properties.oldSigningSecret();
    String[] others = old == null || old.isBlank() ? new String[0] : new String[] {old};
    Service service =
        Service.signed(properties.signingSecret(), others)
            .withJson(codec)
            .withRootPath(properties.rootPath());
    ErrorDescriber describer = describers.getIfAvailable();
    if (describer != null) {
      service = service.describeError(describer);
    }
    CallHook hook = hooks.getIfAvailable();
    return hook == null ? service : service.aroundCall(hook);
  }

  /** There is no such bean if all sagas run in workers. */
  @Bean
  @ConditionalOnBean(Saga.class)
  @ConditionalOnMissingBean
  static SagaHandler handfastSagas(ObjectProvider<Service> service, List<Saga<?>> sagas) {
    List<Saga<?>> onRoute = sagas.stream().filter(saga -> !saga.runsInWorkers()).toList();
    return onRoute.isEmpty() ? null : SagaHandler.of(service.getObject(), onRoute);
  }

  /** There is no such bean if no saga runs in workers. */
  @Bean
  @ConditionalOnBean(Saga.class)
  @ConditionalOnMissingBean
  @ConditionalOnProperty(name = "handfast.worker.enabled", matchIfMissing = true)
  static Worker handfastWorker(
      ObjectProvider<Handfast> client,
      List<Saga<?>> sagas,
      HandfastProperties properties,
      ObjectProvider<CallHook> hooks,
      ObjectProvider<ErrorDescriber> describers) {
    List<Saga<?>> inWorkers = sagas.stream().filter(Saga::runsInWorkers).toList();
    if (inWorkers.isEmpty()) {
      return null;
    } else if (client.getIfAvailable() == null) {
      throw new IllegalStateException(
          "The worker for " + inWorkers + " needs `handfast.url`, such as http://127.0.0.1:7400");
    }
    Worker worker =
        Worker.of(client.getObject(), inWorkers).concurrency(properties.worker().concurrency());
    hooks.ifAvailable(worker::aroundCall);
    describers.ifAvailable(worker::describeError);
    String healthAddress = properties.worker().healthAddress();
    if (healthAddress != null && !healthAddress.isEmpty()) {
      worker.healthAddress(healthAddress);
    }
    if (properties.worker().removeBarrierRowsAfter() != null) {
      worker.removeBarrierRowsAfter(properties.worker().removeBarrierRowsAfter());
    }
    if (properties.worker().keepBarrierRows()) {
      worker.keepBarrierRows();
    }
    return properties.worker().grace() == null ? worker : worker.grace(properties.worker().grace());
  }

  @Bean
  @ConditionalOnBean(Worker.class)
  @ConditionalOnProperty(name = "handfast.worker.enabled", matchIfMissing = true)
  static WorkerLifecycle handfastWorkerLifecycle(ApplicationContext context) {
    return new WorkerLifecycle(context);
  }

  @Bean
  static UnconfiguredDataSourceRemover handfastUnconfiguredDataSourceRemover(
      Environment environment) {
    return new UnconfiguredDataSourceRemover(environment);
  }

  /** It runs once the web server is up, so that the node can call each saga that it stores. */
  @Bean
  @ConditionalOnBean(SagaHandler.class)
  @Order(Ordered.HIGHEST_PRECEDENCE)
  static SagaRegistration handfastSagaRegistration(ApplicationContext context) {
    return new SagaRegistration(context);
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(
      name = {"org.hibernate.Session", "org.springframework.orm.jpa.JpaTransactionManager"})
  @ConditionalOnOwnManager
  static final class Jpa {
    @Bean
    static BeanPostProcessor handfastPersistenceUnits(BeanFactory beans, Environment environment) {
      return new JpaPostProcessor(
          later(beans, HandfastTransactionManager.class), isCalledService(environment));
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.web.client.RestClient")
  @ConditionalOnOwnManager
  static final class HttpClients {
    @Bean
    static JoinInterceptor handfastJoinInterceptor(
        HandfastTransactionManager manager, HandfastProperties properties) {
      return new JoinInterceptor(new JoinedServices(manager, properties.join().services()));
    }

    @Bean
    static BeanPostProcessor handfastHttpClients(BeanFactory beans, Environment environment) {
      // An interceptor makes a client hold whole requests in memory.
      return earlyProperties(environment).join().services().isEmpty()
          ? new BeanPostProcessor() {}
          : new HttpClientPostProcessor(later(beans, JoinInterceptor.class));
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.web.service.registry.ImportHttpServices")
  @ConditionalOnOwnManager
  static final class HttpServices {
    @Bean
    static HttpServiceConfigurer handfastInnerHttpServices(JoinInterceptor interceptor) {
      return new HttpServiceConfigurer(interceptor, false);
    }

    @Bean
    static HttpServiceConfigurer handfastOuterHttpServices(JoinInterceptor interceptor) {
      return new HttpServiceConfigurer(interceptor, true);
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "feign.Capability")
  @ConditionalOnOwnManager
  static final class FeignClients {
    @Bean
    static JoinCapability handfastJoinCapability(
        HandfastTransactionManager manager, HandfastProperties properties) {
      return new JoinCapability(new JoinedServices(manager, properties.join().services()));
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
  static final class Servlets {
    @Bean
    @ConditionalOnOwnManager
    static FilterRegistrationBean<JoinFilter> handfastJoinFilter(
        BeanFactory beans, HandfastTransactionManager manager, HandfastProperties properties) {
      var filter = new JoinFilter(later(beans, Handfast.class), manager, false);
      var registration = new FilterRegistrationBean<>(filter);
      registration.setUrlPatterns(properties.join().paths());
      registration.setEnabled(!properties.join().paths().isEmpty());
      // Work on another thread would be outside the caller's transaction.
      registration.setAsyncSupported(false);
      return registration;
    }

    @Bean
    @ConditionalOnOwnManager
    static BeanPostProcessor handfastCallerTransaction(BeanFactory beans, Environment environment) {
      return isCalledService(environment)
          ? new CallerTransactionPostProcessor(later(beans, HandfastTransactionManager.class))
          : new BeanPostProcessor() {};
    }

    @Bean
    @ConditionalOnOwnManager
    static CallCaches handfastCallCaches(BeanFactory beans, HandfastTransactionManager manager) {
      return new CallCaches(manager, later(beans, Handfast.class));
    }

    @Bean
    @ConditionalOnOwnManager
    static CachePostProcessor handfastCacheAnnotations(BeanFactory beans, Environment environment) {
      return new CachePostProcessor(beans, isCalledService(environment));
    }

    @Bean
    @ConditionalOnClass(name = "org.apache.ibatis.session.SqlSessionFactory")
    @ConditionalOnOwnManager
    static SmartInitializingSingleton handfastMyBatisCaches(
        CallCaches caches, ListableBeanFactory beans) {
      return () -> MyBatisCaches.addTo(caches, beans);
    }

    @Bean
    @ConditionalOnClass(name = "org.mybatis.spring.SqlSessionTemplate")
    @ConditionalOnOwnManager
    static SmartInitializingSingleton handfastMyBatisTransactions(
        HandfastTransactionManager manager, ListableBeanFactory beans) {
      return () -> MyBatisTransactions.install(manager, beans);
    }

    /** A request without a ticket may be asynchronous here. */
    @Bean
    @ConditionalOnOwnManager
    static FilterRegistrationBean<JoinFilter> handfastOptionalJoinFilter(
        BeanFactory beans, HandfastTransactionManager manager, HandfastProperties properties) {
      var filter = new JoinFilter(later(beans, Handfast.class), manager, true);
      var registration = new FilterRegistrationBean<>(filter);
      registration.setUrlPatterns(properties.join().optionalPaths());
      registration.setEnabled(!properties.join().optionalPaths().isEmpty());
      return registration;
    }

    @Bean
    static ServletContextInitializer handfastHandlers(ApplicationContext context) {
      return new HandlerRoutes(context);
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
  @ConditionalOnClass(name = "org.springframework.web.servlet.DispatcherServlet")
  @ConditionalOnOwnManager
  static final class Controllers {
    @Bean
    static MappedInterceptor handfastAsyncCheck() {
      return new MappedInterceptor(null, new AsyncRefusal.EarlyCheck());
    }
  }
}
