package dev.handfast.spring.shop;

import static org.springframework.transaction.TransactionDefinition.ISOLATION_REPEATABLE_READ;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NESTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import dev.handfast.spring.shop.Methods.Work;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;

/** Scenarios for a called service's methods at repeatable read, in either kind of database. */
final class SnapshotScenarios {
  private final Trial trial;
  private final boolean isMysql;
  private final JdbcTemplate sql;
  private final JdbcTemplate rival;
  private final PlatformTransactionManager manager;

  SnapshotScenarios(Trial trial, boolean isMysql) {
    this.trial = trial;
    this.isMysql = isMysql;
    sql = isMysql ? trial.clinic.mysql : trial.clinic.sql;
    rival = isMysql ? trial.mysqlRival : trial.rival;
    manager = isMysql ? trial.clinic.mysqlManager : trial.clinic.jdbcManager;
  }

  private void method(Work work) throws Exception {
    Trial.run(manager, options -> options.setIsolationLevel(ISOLATION_REPEATABLE_READ), work);
  }

  private void visit(JdbcTemplate database, int number) {
    database.update("INSERT INTO visit VALUES (?, ?)", trial.id, number);
  }

  private void count() {
    trial.seen.add(trial.visits(sql));
  }

  /** Runs the two methods in a request, while another client commits between them. */
  private void aroundACommit(Work earlier, Work later) throws Exception {
    trial.clinic.inRequest(
        () -> {
          method(earlier);
          visit(rival, 1);
          method(later);
        });
  }

  public void aLaterMethodDecidesByTheLatestRows() throws Exception {
    aroundACommit(this::count, () -> visit(sql, 10 + trial.visits(sql)));
  }

  public void aLaterMethodKeepsItsOwnSnapshot() throws Exception {
    aroundACommit(
        this::count,
        () -> {
          count();
          visit(rival, 2);
          count();
        });
  }

  public void aLaterMethodBeginsWithASavepoint() throws Exception {
    Work inner =
        () -> {
          count();
          visit(sql, 2);
        };
    Work nested =
        () ->
            Trial.run(
                manager,
                options -> options.setPropagationBehavior(PROPAGATION_NESTED),
                ShopTestBase.thenFail(inner));
    aroundACommit(this::count, () -> trial.attempt(nested));
  }

  public void aLaterMethodBeginsWithALockOrAWrite() throws Exception {
    aroundACommit(
        this::count,
        () -> {
          if (!isMysql) {
            sql.execute("LOCK TABLE visit");
          }
          visit(sql, 2);
          String nested = "SELECT (SELECT count(*) FROM visit WHERE id = ?)";
          trial.seen.add(sql.queryForObject(nested, Integer.class, trial.id));
        });
  }

  public void aRequestSeesWhatItHasCommittedItself() throws Exception {
    trial.clinic.inRequest(
        () -> {
          method(this::count);
          count();
          Trial.run(
              manager,
              options -> options.setPropagationBehavior(PROPAGATION_REQUIRES_NEW),
              () -> visit(sql, 1));
          count();
        });
  }

  public void anEarlierWriteStays() throws Exception {
    Work write =
        () -> {
          count();
          visit(sql, 2);
        };
    aroundACommit(write, () -> visit(sql, 3));
  }

  public void anEarlierWriteOfAFunctionStays() throws Exception {
    aroundACommit(() -> sql.queryForList("SELECT Add_Visit(?)", trial.id), () -> visit(sql, 3));
  }

  public void aResultStaysOpenAroundALaterMethod() throws Exception {
    visit(rival, 1);
    visit(rival, 2);
    var streaming = new JdbcTemplate(sql.getDataSource());
    streaming.setFetchSize(1);
    trial.clinic.inRequest(
        () -> {
          method(this::count);
          try (var rows =
              streaming.queryForStream(
                  "SELECT n FROM visit WHERE id = ? ORDER BY n",
                  (row, at) -> row.getInt(1),
                  trial.id)) {
            rows.forEach(
                number -> {
                  trial.seen.add(number);
                  trial.attempt(() -> method(this::count));
                });
          }
        });
  }

  public void aLaterMethodAsksAboutItsLastStatement() throws Exception {
    Work write =
        () -> {
          count();
          visit(sql, 2);
        };
    aroundACommit(
        write,
        () -> {
          visit(sql, 3);
          if (isMysql) {
            trial.seen.add(sql.queryForObject("SELECT ROW_COUNT()", Integer.class));
            sql.queryForList(
                "SELECT SQL_CALC_FOUND_ROWS n FROM visit WHERE id = ? LIMIT 1", trial.id);
            trial.seen.add(sql.queryForObject("select found_rows() as total", Integer.class));
          }
        });
  }
}
