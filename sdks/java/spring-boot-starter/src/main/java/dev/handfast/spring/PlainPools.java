package dev.handfast.spring;

import dev.handfast.Block;
import dev.handfast.OpenTransaction;
import dev.handfast.Result;
import dev.handfast.internal.jdbc.PoolScopes;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.Collectors;
import javax.sql.DataSource;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.transaction.PlatformTransactionManager;

/** Has a {@link PlainPool} for each pool of an application that keeps Spring's own managers. */
final class PlainPools implements SmartInitializingSingleton, DisposableBean {
  private final ListableBeanFactory beans;
  private volatile List<PlainPool> pools = List.of();

  PlainPools(ListableBeanFactory beans) {
    this.beans = beans;
  }

  @Override
  public void afterSingletonsInstantiated() {
    var managers = beans.getBeansOfType(PlatformTransactionManager.class, false, true).values();
    Map<DataSource, List<DataSource>> beansByPool =
        beans.getBeansOfType(DataSource.class, false, true).values().stream()
            .collect(
                Collectors.groupingBy(
                    PlainPool::behind, IdentityHashMap::new, Collectors.toList()));
    pools = beansByPool.values().stream().map(same -> new PlainPool(same, managers)).toList();
    pools.forEach(pool -> pool.sources().forEach(source -> PoolScopes.add(source, pool)));
  }

  @Override
  public void destroy() {
    pools.forEach(pool -> pool.sources().forEach(source -> PoolScopes.remove(source, pool)));
  }

  /** Runs a block, in which Spring's beans only read, because their writes would commit alone. */
  Result runBlock(OpenTransaction opened, Block block) throws Exception {
    Callable<?> work =
        () -> {
          block.run(opened);
          return null;
        };
    for (PlainPool pool : pools) {
      Callable<?> inner = work;
      work = () -> pool.runWithoutWrites(inner);
    }
    work.call();
    return opened.commit();
  }
}
