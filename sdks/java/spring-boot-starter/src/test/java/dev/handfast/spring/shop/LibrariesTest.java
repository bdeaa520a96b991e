package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.Handfast;
import dev.handfast.Request;
import dev.handfast.spring.shop.Methods.Work;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import java.util.Map;
import java.util.function.ToIntFunction;
import javax.sql.DataSource;
import org.apache.ibatis.cache.impl.PerpetualCache;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.mybatis.spring.SqlSessionTemplate;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;
import org.springframework.web.context.support.StandardServletEnvironment;

/** The shop calls a service that has caches, dynamic-datasource, and Druid's wall filter. */
class LibrariesTest extends ShopTestBase {
  private static AnnotationConfigApplicationContext depot;
  private final Warehouse.Items items = depot.getBean(Warehouse.Items.class);
  private final Methods inDepot = depot.getBean(Methods.class);
  private final Cache cache = depot.getBean(CacheManager.class).getCache("items");
  private volatile Exception depotFailure;

  @BeforeAll
  static void start() {
    depot =
        LocalTransactionsTest.start(
            Map.of(
                "handfast.url", Shop.get().node.url(),
                "handfast.resources.router", "stock",
                "handfast.resources.postgres", "ledger",
                "handfast.install-tables", "postgres,router",
                "handfast.join.paths", "/*"),
            context -> {
              var environment = new StandardServletEnvironment();
              environment.merge(context.getEnvironment());
              context.setEnvironment(environment);
              context.register(Warehouse.class, Methods.class);
            });
  }

  @AfterAll
  static void stop() {
    depot.close();
  }

  /** The service borrows a route of the shop's web server, which saves starting another. */
  private void call(Work work) {
    FilterRegistrationBean<?> join =
        depot.getBean("handfastJoinFilter", FilterRegistrationBean.class);
    FilterChain controller =
        (request, response) -> {
          try {
            work.run();
          } catch (Exception e) {
            depotFailure = e;
            throw new ServletException(e);
          }
        };
    routes.work =
        () -> {
          var web = (ServletRequestAttributes) RequestContextHolder.currentRequestAttributes();
          join.getFilter().doFilter(web.getRequest(), web.getResponse(), controller);
        };
    post("/stock-gateway");
  }

  private void assertRefused(String text, Work work) {
    depotFailure = null;
    assertThrows(RuntimeException.class, () -> in.required(() -> call(work)));
    assertSays(text, depotFailure);
    assertBooks(100, 10);
  }

  private static Work both(Work first, Work second) {
    return () -> {
      first.run();
      second.run();
    };
  }

  @Test
  void aCalledServiceRefusesASecondTarget() {
    Work read = () -> items.read(id);
    Work take = () -> items.take(id);
    assertRefused("one @DS", both(read, () -> items.inWest(take)));
    assertRefused("one @DS", both(read, () -> items.inWest(() -> inDepot.required(take))));
    assertRefused("one @DS", both(read, () -> items.inWest(() -> mapper().take(id))));
  }

  @Test
  void aBlockRefusesASecondTarget() {
    Work work = both(() -> items.read(id), () -> items.inWest(() -> items.take(id)));
    Runnable block =
        () -> depot.getBean(Handfast.class).transaction(Request.create(), tx -> work.run());
    assertSays("one @DS", assertThrows(RuntimeException.class, block::run));
    assertBooks(100, 10);
  }

  @Test
  void aGroupIsOneTarget() throws Exception {
    Work take = () -> items.take(id);
    in.required(() -> call(() -> items.inGroup(both(take, take))));
    assertBooks(100, 8);
  }

  @Test
  void aMethodKeepsTheTargetOfItsBeginAsInPlainSpring() throws Exception {
    Work take = () -> items.take(id);
    inDepot.required(both(take, () -> items.inWest(take)));
    Work late = both(() -> items.inWest(take), take);
    assertSays("one @DS", assertThrows(RuntimeException.class, () -> inDepot.required(late)));
    assertBooks(100, 8);
  }

  private void assertAgreesWithTheRow(Work take, ToIntFunction<String> cached) throws Exception {
    Work work = both(take, () -> assertEquals(9, cached.applyAsInt(id)));
    assertEquals(10, cached.applyAsInt(id));
    rolledBack(() -> call(work));
    assertEquals(10, cached.applyAsInt(id));
    assertBooks(100, 10);
    in.required(() -> call(work));
    assertBooks(100, 9);
    assertEquals(9, cached.applyAsInt(id));
  }

  @Test
  void cachePutAgreesWithTheRow() throws Exception {
    assertAgreesWithTheRow(() -> items.takeAndPut(id), items::cached);
  }

  @Test
  void cacheEvictAgreesWithTheRow() throws Exception {
    assertAgreesWithTheRow(() -> items.takeAndEvict(id), items::cached);
  }

  @Test
  void cacheableKeepsNoReadOfAnUncommittedRow() {
    rolledBack(() -> call(both(() -> items.take(id), () -> items.cached(id))));
    assertEquals(10, items.cached(id));
    cache.clear();
    rolledBack(() -> call(both(() -> items.take(id), () -> items.cachedWithSync(id))));
    assertEquals(10, items.cached(id));
  }

  @Test
  void cacheableKeepsAReadFromBeforeTheWork() {
    rolledBack(
        () -> call(both(() -> inDepot.readOnly(() -> items.cached(id)), () -> items.take(id))));
    assertNotNull(cache.get(id));
  }

  @Test
  void aTransactionAwareCacheAgreesOrIsRefused() throws Exception {
    Work take = () -> items.takeAndPutAfterCommit(id);
    assertRefused("does not learn the outcome", () -> inDepot.required(take));
    assertAgreesWithTheRow(take, items::cached);
  }

  @Test
  void anOldRowThatIsCachedBeforeTheCommitIsEvictedAfterIt() throws Exception {
    in.required(
        () -> {
          call(() -> items.takeAndEvict(id));
          in.notSupported(() -> assertEquals(10, items.cached(id)));
        });
    while (items.cached(id) != 9) {
      Thread.sleep(10);
    }
  }

  @Test
  void aValueThatIsOnlyInTheCacheOutlastsTheCommit() throws Exception {
    Work work = both(() -> items.takeAndEvict(id), () -> items.keepCode(id, 4711));
    rolledBack(() -> call(work));
    in.required(
        () -> {
          call(work);
          assertEquals(4711, items.cached(id));
          cacheOfMyBatis().putObject(id, "marker");
        });
    // This cache is the last that the service evicts after the commit.
    while (cacheOfMyBatis().getObject(id) != null) {
      Thread.sleep(10);
    }
    assertBooks(100, 9);
    assertEquals(4711, items.cached(id));
  }

  @Test
  void onlyARequestThatWritesClearsTheCachesOfMyBatis() {
    // The evictions that earlier tests have left waiting do not know this cache.
    var fresh = new PerpetualCache(id);
    depot.getBean(SqlSessionTemplate.class).getConfiguration().addCache(fresh);
    fresh.putObject(id, "marker");
    rolledBack(() -> call(() -> mapper().read(id)));
    assertEquals(1, fresh.getSize());
    rolledBack(() -> call(() -> items.take(id)));
    assertEquals(0, fresh.getSize());
  }

  private static org.apache.ibatis.cache.Cache cacheOfMyBatis() {
    return depot
        .getBean(SqlSessionTemplate.class)
        .getConfiguration()
        .getCache(Warehouse.ItemMapper.class.getName());
  }

  private static Warehouse.ItemMapper mapper() {
    return depot.getBean(SqlSessionTemplate.class).getMapper(Warehouse.ItemMapper.class);
  }

  @Test
  void theCacheOfMyBatisAgreesWithTheRow() throws Exception {
    assertAgreesWithTheRow(() -> mapper().take(id), mapper()::read);
  }

  @Test
  void transactionsWorkBehindTheWall() throws Exception {
    var postgres = new JdbcTemplate(depot.getBean("postgres", DataSource.class));
    Work debit =
        () -> postgres.update("UPDATE account SET balance = balance - 30 WHERE id = ?", id);
    Work take = () -> items.take(id);
    inDepot.readOnly(() -> items.read(id));
    inDepot.required(debit);
    inDepot.required(take);
    inDepot.required(both(debit, take));
    assertThrows(Failure.class, () -> inDepot.required(thenFail(both(debit, take))));
    in.required(() -> call(both(() -> items.read(id), () -> inDepot.required(both(debit, take)))));
    assertBooks(10, 7);
  }

  @Test
  void theWallStillChecksTheApplicationsStatements() {
    var postgres = new JdbcTemplate(depot.getBean("postgres", DataSource.class));
    assertRefused("multi-statement not allow", () -> postgres.execute("SELECT 1; SELECT 2"));
  }
}
