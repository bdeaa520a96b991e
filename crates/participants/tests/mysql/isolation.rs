//! Snapshots, keyed statements, and the locks of prepared transactions.

use std::time::Duration;

use handfast_core::work::{Param, Sql, Statement, Work};
use mysql_async::{Error, prelude::Queryable};

use super::bed::{Mysql, bed, connect};
use crate::conformance::{self, AMPLE, Bed, START, first, not_read, plain, snapshot, sql};

/// Runs statements in the bed's database, as the administrator.
async fn run(bed: &Mysql, text: &str) {
    let mut conn = connect(&bed.url, Some(bed.db.clone())).await;
    conn.query_drop(text).await.unwrap();
    conn.disconnect().await.unwrap();
}

#[tokio::test]
async fn readers_end_and_are_replaced() {
    let Some(bed) = bed("readers_end_and_are_replaced").await else { return };
    let sleeping = format!(
        "SELECT COUNT(*) FROM information_schema.processlist \
         WHERE user = '{}' AND state = 'User sleep'",
        bed.db
    );
    let running = async || bed.number(&sleeping).await.unwrap();
    conformance::a_dropped_reader_stops_its_statement(&bed, running).await;
    conformance::dead_connections_are_replaced(&bed, async || bed.sessions().await).await;
}

#[tokio::test]
async fn a_report_may_take_long_and_holds_nothing_afterwards() {
    let Some(bed) = bed("a_report_may_take_long").await else { return };
    let db = bed.open(|settings| settings.statement_timeout = Duration::from_millis(1));
    let report = Sql { statement_timeout_ms: Some(30_000), ..sql([bed.read(1), bed.sleep(0.3)]) };
    let mut reader = snapshot(&*db).await;
    let rows = reader.read(0, &Work::Sql(report), AMPLE).await.unwrap();
    assert_eq!(rows[0].rows, [[Param::Int(START)]]);
    assert!(reader.share().await.unwrap_err().message.contains("cannot share"));
    drop(reader);
    run(&bed, "SET lock_wait_timeout = 30; DROP TABLE t").await;
}

#[tokio::test]
async fn nothing_is_read_past_the_snapshot() {
    let Some(bed) = bed("nothing_is_read_past_the_snapshot").await else { return };
    run(
        &bed,
        "CREATE TABLE m (v INT) ENGINE = MyISAM; CREATE VIEW of_m AS SELECT v FROM m; \
         CREATE VIEW of_t AS SELECT v AS m FROM t WHERE id = 1; \
         CREATE FUNCTION fair() RETURNS INT READS SQL DATA RETURN (SELECT m FROM of_t); \
         CREATE FUNCTION deep() RETURNS INT READS SQL DATA RETURN (SELECT MAX(v) FROM of_m); \
         CREATE FUNCTION locks() RETURNS INT READS SQL DATA \
         RETURN (SELECT v FROM t WHERE id = 1 LOCK IN SHARE MODE)",
    )
    .await;
    let (db, root) = (bed.participant(2), bed.open(Mysql::as_root));
    for (text, word) in [
        ("SELECT 1 FROM t, m", "MyISAM"),
        ("SELECT v FROM of_m", "MyISAM"),
        ("SELECT deep()", "MyISAM"),
        ("SELECT locks()", "locking read"),
        ("SELECT v FROM t LOCK IN SHARE MODE", "locking read"),
        ("SELECT GET_LOCK('hf_never', 0)", "a lock"),
        ("SET autocommit = 1", "no query"),
    ] {
        let message = not_read(&*root, plain(text), "sql_not_allowed").await;
        assert!(message.contains(word), "{text}: {message}");
    }
    for text in ["SELECT m FROM of_t", "SELECT fair()"] {
        let message = not_read(&*db, plain(text), "permission").await;
        let grant = &message[message.find("GRANT").unwrap()..];
        bed.sql(&format!("{grant} TO {}", bed.db)).await;
        let granted = bed.participant(2);
        let mut reader = snapshot(&*granted).await;
        let before = bed.value(1).await.unwrap();
        run(&bed, "UPDATE t SET v = v + 1").await;
        assert_eq!(first(&mut *reader, plain(text)).await, Ok(Param::Int(before)), "{text}");
    }
    let mut reader = snapshot(&*db).await;
    run(&bed, "TRUNCATE t").await;
    let why = first(&mut *reader, plain("SELECT SUM(v) FROM t")).await.unwrap_err();
    assert_eq!((why.code.as_str(), why.cause.retryable()), ("serialization", true), "{why:?}");
}

#[tokio::test]
async fn the_catalog_tells_what_is_keyed() {
    let Some(bed) = bed("the_catalog_tells_what_is_keyed").await else { return };
    run(
        &bed,
        "CREATE TABLE named (k VARCHAR(9) UNIQUE); CREATE TABLE cut (k VARCHAR(9), UNIQUE (k(3))); \
         CREATE TABLE pair (k INT, v INT, UNIQUE (k, v)); CREATE TABLE loose (k INT, KEY (k)); \
         CREATE TABLE m (k INT PRIMARY KEY) ENGINE = MyISAM; \
         CREATE VIEW seen AS SELECT id AS k FROM t; CREATE TABLE fires (k INT PRIMARY KEY); \
         CREATE TRIGGER fired BEFORE DELETE ON fires FOR EACH ROW SET @a = 1",
    )
    .await;
    let one = |statement| sql([Statement { rows: Some(1), ..statement }]);
    let delete =
        |table, key| one(bed.statement(&format!("DELETE FROM {table} WHERE k = ?"), &[key]));
    let (text, number) = (|| Param::Text("1".into()), || Param::Int(1));
    // MySQL hides triggers from this user.
    let db = bed.participant(2);
    assert_eq!(db.is_keyed(&one(bed.add(1, 1))).await, bed.is_mariadb().await);
    assert!(!db.is_keyed(&delete("fires", number())).await);
    bed.sql(&format!("GRANT TRIGGER ON {0}.* TO {0}", bed.db)).await;
    for db in [bed.participant(2), bed.open(Mysql::as_root)] {
        for (expected, sql) in [
            (true, one(bed.add(1, 1))),
            (true, sql([bed.insert(99, 1)])),
            (true, delete("named", text())),
            (false, one(bed.add(1, 0))),
            (false, delete("named", number())),
            (false, delete("other.named", text())),
            (false, delete("cut", text())),
        ] {
            assert_eq!(db.is_keyed(&sql).await, expected, "{sql:?}");
        }
        for table in ["pair", "loose", "m", "seen", "fires", "missing"] {
            assert!(!db.is_keyed(&delete(table, number())).await, "{table}");
        }
    }
}

/// The table in the manual.
#[tokio::test]
async fn the_locks_that_outlast_a_prepare() {
    let Some(bed) = bed("the_locks_that_outlast_a_prepare").await else { return };
    let (is_mysql, xid) = (!bed.is_mariadb().await, &bed.db);
    let mut own = connect(&bed.url, Some(xid.clone())).await;
    let mut other = connect(&bed.url, Some(xid.clone())).await;
    let change = "SELECT v FROM t WHERE id = 1 FOR UPDATE NOWAIT";
    // MySQL makes one second of it.
    let insert = "SET innodb_lock_wait_timeout = 0; INSERT INTO t VALUES (99, 1)";
    for (at, level) in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"].iter().enumerate() {
        for (first, then, kept) in [
            ("UPDATE t SET v = v WHERE id = 1", change, [true; 3]),
            ("SELECT v FROM t WHERE id = 1 FOR UPDATE", change, [true; 3]),
            ("SELECT v FROM t WHERE id = 1 LOCK IN SHARE MODE", change, [is_mysql, is_mysql, true]),
            ("SELECT v FROM t WHERE id = 1", change, [false, false, true]),
            ("SELECT v FROM t WHERE id > 50 FOR UPDATE", insert, [false, is_mysql, true]),
        ] {
            let prepare = format!(
                "SET TRANSACTION ISOLATION LEVEL {level}; XA START '{xid}'; {first}; \
                 UPDATE t SET v = v + 1 WHERE id = 9; XA END '{xid}'; XA PREPARE '{xid}'"
            );
            own.query_drop(prepare).await.unwrap();
            let waited = match other.query_drop(format!("BEGIN; {then}")).await {
                Err(Error::Server(said)) if [1205, 3572].contains(&said.code) => true,
                done => done.map(|()| false).unwrap(),
            };
            other.query_drop("ROLLBACK").await.unwrap();
            own.query_drop(format!("XA ROLLBACK '{xid}'")).await.unwrap();
            assert_eq!(waited, kept[at], "{level}: {first}");
        }
    }
}
