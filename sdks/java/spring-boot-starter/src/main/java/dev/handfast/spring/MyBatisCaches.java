package dev.handfast.spring;

import java.util.Collection;
import java.util.List;
import org.apache.ibatis.cache.Cache;
import org.apache.ibatis.session.SqlSessionFactory;
import org.springframework.beans.factory.ListableBeanFactory;

/** MyBatis fills its second-level caches at the end of a method, before the caller decides. */
final class MyBatisCaches {
  private MyBatisCaches() {}

  static void addTo(CallCaches caches, ListableBeanFactory beans) {
    for (SqlSessionFactory factory : beans.getBeansOfType(SqlSessionFactory.class).values()) {
      caches.addLibrary(() -> evictions(factory));
    }
  }

  /** A nested query can fill the cache of any mapper, and no plugin sees it. */
  private static List<Runnable> evictions(SqlSessionFactory factory) {
    // Each cache is listed under two names, and an ambiguous name has a marker of another class.
    Collection<?> listed = factory.getConfiguration().getCaches();
    return listed.stream()
        .filter(Cache.class::isInstance)
        .map(Cache.class::cast)
        .distinct()
        .<Runnable>map(cache -> cache::clear)
        .toList();
  }
}
