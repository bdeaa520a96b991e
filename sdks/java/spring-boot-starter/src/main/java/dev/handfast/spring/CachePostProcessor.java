package dev.handfast.spring;

import java.lang.reflect.Method;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.cache.Cache;
import org.springframework.cache.interceptor.CacheInterceptor;
import org.springframework.cache.interceptor.CacheOperationInvoker;
import org.springframework.cache.interceptor.CachePutOperation;
import org.springframework.core.PriorityOrdered;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.function.SingletonSupplier;

/**
 * Reports the work of Spring's cache annotations to {@link CallCaches}. It replaces their
 * interceptor, because a wrapper around a cache or its manager would break the application's casts.
 */
final class CachePostProcessor implements BeanPostProcessor, PriorityOrdered {
  private final BeanFactory beans;
  private final boolean isCalledService;

  CachePostProcessor(BeanFactory beans, boolean isCalledService) {
    this.beans = beans;
    this.isCalledService = isCalledService;
  }

  /** Spring makes the interceptor before the post-processors that have no priority. */
  @Override
  public int getOrder() {
    return LOWEST_PRECEDENCE;
  }

  @Override
  public Object postProcessBeforeInitialization(Object bean, String name) {
    if (!isCalledService || bean.getClass() != CacheInterceptor.class) {
      return bean;
    }
    var reporting =
        new ReportingInterceptor(SingletonSupplier.of(() -> beans.getBean(CallCaches.class)));
    ReflectionUtils.shallowCopyFieldState(bean, reporting);
    reporting.setBeanFactory(beans);
    return reporting;
  }

  @SuppressWarnings("serial") // Spring's base class is Serializable; this one is never serialized.
  private static final class ReportingInterceptor extends CacheInterceptor {
    private final Supplier<CallCaches> caches;

    /** Spring stores through one method for both {@code @CachePut} and {@code @Cacheable}. */
    private final ThreadLocal<Boolean> isInCachePut = ThreadLocal.withInitial(() -> false);

    ReportingInterceptor(Supplier<CallCaches> caches) {
      this.caches = caches;
    }

    @Override
    protected Object execute(
        CacheOperationInvoker invoker, Object target, Method method, Object[] arguments) {
      var operations =
          getCacheOperationSource()
              .getCacheOperations(method, AopProxyUtils.ultimateTargetClass(target));
      boolean outer = isInCachePut.get();
      isInCachePut.set(
          operations != null && operations.stream().anyMatch(CachePutOperation.class::isInstance));
      try {
        return super.execute(invoker, target, method, arguments);
      } finally {
        isInCachePut.set(outer);
      }
    }

    @Override
    protected Cache.ValueWrapper doGet(Cache cache, Object key) {
      caches.get().beforeGet(cache, key);
      return super.doGet(cache, key);
    }

    @Override
    protected <T> T doGet(Cache cache, Object key, Callable<T> loader) {
      caches.get().beforeGet(cache, key);
      return super.doGet(cache, key, () -> noteLoaded(cache, key, loader.call()));
    }

    @Override
    protected <T> CompletableFuture<T> doRetrieve(
        Cache cache, Object key, Supplier<CompletableFuture<T>> loader) {
      return super.doRetrieve(cache, key, () -> noteLoaded(cache, key, loader.get()));
    }

    private <T> T noteLoaded(Cache cache, Object key, T value) {
      caches.get().noteLoad(cache, key);
      return value;
    }

    @Override
    protected void doPut(Cache cache, Object key, Object value) {
      if (isInCachePut.get()) {
        caches.get().notePut(cache, key);
      } else {
        caches.get().noteLoad(cache, key);
      }
      super.doPut(cache, key, value);
    }

    @Override
    protected void doEvict(Cache cache, Object key, boolean isImmediate) {
      caches.get().noteEviction(cache, key);
      super.doEvict(cache, key, isImmediate);
    }

    @Override
    protected void doClear(Cache cache, boolean isImmediate) {
      caches.get().noteEviction(cache, null);
      super.doClear(cache, isImmediate);
    }
  }
}
