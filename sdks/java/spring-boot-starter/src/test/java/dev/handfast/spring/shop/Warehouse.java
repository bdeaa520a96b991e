package dev.handfast.spring.shop;

import com.alibaba.druid.pool.DruidDataSource;
import com.baomidou.dynamic.datasource.DynamicRoutingDataSource;
import com.baomidou.dynamic.datasource.annotation.DS;
import com.baomidou.dynamic.datasource.aop.DynamicDataSourceAnnotationAdvisor;
import com.baomidou.dynamic.datasource.aop.DynamicDataSourceAnnotationInterceptor;
import dev.handfast.spring.shop.Methods.Work;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import org.apache.ibatis.annotations.CacheNamespace;
import org.apache.ibatis.annotations.Select;
import org.apache.ibatis.annotations.Update;
import org.apache.ibatis.session.SqlSessionFactory;
import org.mybatis.spring.SqlSessionFactoryBean;
import org.mybatis.spring.SqlSessionTemplate;
import org.springframework.aop.Advisor;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.cache.transaction.TransactionAwareCacheManagerProxy;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;
import org.springframework.context.annotation.Role;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

/**
 * The called service of {@link LibrariesTest}. It is no component, so the shop does not scan it.
 */
@EnableCaching
@EnableTransactionManagement
class Warehouse {
  private static DataSource druid(TestDatabase database) throws SQLException {
    var pool = new DruidDataSource();
    pool.setUrl(database.jdbcUrl());
    pool.setFilters("stat,wall");
    return pool;
  }

  @Bean
  DataSource postgres() throws SQLException {
    return druid(Shop.get().ledger);
  }

  @Bean
  DataSource router() throws SQLException {
    var router = new DynamicRoutingDataSource(List.of());
    router.setPrimary("east");
    for (String name : List.of("east", "west", "group_1", "group_2")) {
      router.addDataSource(name, druid(Shop.get().stock));
    }
    return router;
  }

  @Bean
  @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
  static Advisor routingAdvisor() {
    var interceptor = new DynamicDataSourceAnnotationInterceptor(true, null);
    return new DynamicDataSourceAnnotationAdvisor(interceptor, DS.class);
  }

  @Bean
  @Primary
  CacheManager caches() {
    return new ConcurrentMapCacheManager();
  }

  @Bean
  CacheManager transactionAware(CacheManager caches) {
    return new TransactionAwareCacheManagerProxy(caches);
  }

  @Bean
  SqlSessionFactoryBean sessionFactory(DataSource router) {
    var factory = new SqlSessionFactoryBean();
    factory.setDataSource(router);
    return factory;
  }

  @Bean
  SqlSessionTemplate sessions(SqlSessionFactory factory) {
    factory.getConfiguration().addMapper(ItemMapper.class);
    return new SqlSessionTemplate(factory);
  }

  @Bean
  Items items(DataSource router) {
    return new Items(new JdbcTemplate(router));
  }

  @CacheNamespace
  interface ItemMapper {
    @Select("SELECT n FROM item WHERE id = #{id}")
    int read(String id);

    @Update("UPDATE item SET n = n - 1 WHERE id = #{id}")
    void take(String id);
  }

  static class Items {
    private final JdbcTemplate sql;

    Items(JdbcTemplate sql) {
      this.sql = sql;
    }

    public int read(String id) {
      return sql.queryForObject("SELECT n FROM item WHERE id = ?", Integer.class, id);
    }

    public int take(String id) {
      sql.update("UPDATE item SET n = n - 1 WHERE id = ?", id);
      return read(id);
    }

    @DS("west")
    public void inWest(Work work) throws Exception {
      work.run();
    }

    @DS("group")
    public void inGroup(Work work) throws Exception {
      work.run();
    }

    @Cacheable("items")
    public int cached(String id) {
      return read(id);
    }

    @Cacheable(cacheNames = "items", sync = true)
    public int cachedWithSync(String id) {
      return read(id);
    }

    @CachePut("items")
    @Transactional
    public int takeAndPut(String id) {
      return take(id);
    }

    @CachePut(cacheNames = "items", cacheManager = "transactionAware")
    public int takeAndPutAfterCommit(String id) {
      return take(id);
    }

    @CachePut(cacheNames = "items", key = "#p0")
    public int keepCode(String id, int code) {
      return code;
    }

    @CacheEvict("items")
    public void takeAndEvict(String id) {
      take(id);
    }
  }
}
