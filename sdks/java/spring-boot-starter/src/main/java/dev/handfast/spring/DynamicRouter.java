package dev.handfast.spring;

import com.baomidou.dynamic.datasource.DynamicRoutingDataSource;
import com.baomidou.dynamic.datasource.toolkit.DynamicDataSourceContextHolder;
import java.sql.SQLException;
import org.springframework.beans.DirectFieldAccessor;

/** The router of dynamic-datasource, which follows {@code @DS} and does not extend Spring's. */
final class DynamicRouter {
  private final ManagedDataSource source;
  private final DynamicRoutingDataSource router;

  private DynamicRouter(ManagedDataSource source, DynamicRoutingDataSource router) {
    this.source = source;
    this.router = router;
  }

  /** Returns null if the source has no such router. */
  static DynamicRouter behind(ManagedDataSource source) {
    var router = Router.unwrap(source.pool(), DynamicRoutingDataSource.class);
    return router == null ? null : new DynamicRouter(source, router);
  }

  /** Returns the pool or the group for the thread's key, or the router if the key has neither. */
  Object choose() {
    try {
      // A group takes turns among its pools, and asking the router would use up a turn.
      Object group = group();
      return group != null ? group : source.borrow(router::determineDataSource);
    } catch (SQLException | RuntimeException e) {
      // The method may not use this database. If it does, the router raises when it connects.
      return router;
    }
  }

  private Object group() {
    var groups = router.getGroupDataSources();
    String key = DynamicDataSourceContextHolder.peek();
    if (groups.isEmpty()) {
      return null;
    } else if (key != null
        && (groups.containsKey(key) || router.getDataSources().containsKey(key))) {
      return groups.get(key);
    }
    Object primary = new DirectFieldAccessor(router).getPropertyValue("primary");
    return router.getDataSources().containsKey(primary) ? null : groups.get(primary);
  }
}
