//! Snapshots, keyed statements, and the locks of prepared transactions.

use std::time::Duration;

use handfast_core::work::{Param, Sql, Statement, Work};

use super::bed::{Postgres, bed, connect, documented};
use crate::conformance::{self, AMPLE, Bed, START, first, not_read, plain, snapshot, sql, work};

async fn run(bed: &Postgres, text: &str) {
    bed.client.batch_execute(&text.replace('#', &bed.table())).await.unwrap();
}

/// A statement in which `#` stands for the bed's table.
fn on(bed: &Postgres, text: &str) -> Statement {
    plain(&text.replace('#', &bed.table()))
}

#[tokio::test]
async fn readers_end_and_are_replaced() {
    let Some(bed) = documented("readers_end_and_are_replaced").await else { return };
    let count = async |which: &str| {
        let text = format!("SELECT count(*) FROM pg_stat_activity WHERE usename = $1 AND {which}");
        bed.client.query_one_scalar::<i64, _>(&text, &[&bed.table()]).await.unwrap()
    };
    let running = async || count("wait_event = 'PgSleep'").await;
    conformance::a_dropped_reader_stops_its_statement(&bed, running).await;
    conformance::dead_connections_are_replaced(&bed, async || count("true").await).await;
}

#[tokio::test]
async fn a_reader_leaves_its_connection_clean_and_branches_apart() {
    let Some(bed) = documented("a_reader_leaves_its_connection_clean").await else { return };
    let db = bed.open(|settings| settings.statement_timeout = Duration::from_millis(1));
    let long = |texts: &[&str]| {
        let statements = texts.iter().map(|text| Statement { returns: true, ..on(&bed, text) });
        Work::Sql(Sql { statement_timeout_ms: Some(30_000), ..sql(statements.collect::<Vec<_>>()) })
    };
    let look = long(&["SELECT pg_backend_pid(), current_setting('work_mem')", "SELECT v FROM #"]);
    let mut reader = snapshot(&*db).await;
    let before = reader.read(0, &look, AMPLE).await.unwrap();
    let report = long(&["SET work_mem = '77MB'", "SELECT pg_sleep(0.05)::text"]);
    reader.read(0, &report, AMPLE).await.unwrap();
    assert_eq!(reader.read(0, &look, AMPLE).await.unwrap(), before);
    drop(reader);
    // The statement that the connection has prepared is outdated by this.
    run(&bed, "ALTER TABLE # ALTER v TYPE int").await;
    assert_eq!(snapshot(&*db).await.read(0, &look, AMPLE).await.unwrap(), before);
}

#[tokio::test]
async fn nothing_is_read_past_the_snapshot() {
    let Some(bed) = bed("nothing_is_read_past_the_snapshot").await else { return };
    let db = bed.participant(2);
    not_read(&*db, on(&bed, "LOCK TABLE #"), "sql_not_allowed").await;
    for setting in ["transaction_isolation", "transaction_read_only"] {
        let mut reader = snapshot(&*db).await;
        run(&bed, "UPDATE # SET v = v + 1").await;
        let reset = plain(&format!("SELECT set_config('{setting}', NULL, true)"));
        let why = reader.read(0, &work([reset, bed.read(1)]), AMPLE).await.unwrap_err();
        assert_eq!(why.code, "sql_not_allowed", "{setting}: {why:?}");
    }
    let mut reader = snapshot(&*db).await;
    run(&bed, "TRUNCATE #").await;
    let why = first(&mut *reader, on(&bed, "SELECT count(*) FROM #")).await.unwrap_err();
    assert_eq!((why.code.as_str(), why.cause.retryable()), ("serialization", true), "{why:?}");
}

#[tokio::test]
async fn a_shared_snapshot_is_joined_and_has_no_idle_timeout() {
    let Some(bed) = documented("a_shared_snapshot_is_joined").await else { return };
    run(&bed, "ALTER ROLE # SET idle_in_transaction_session_timeout = '1min'").await;
    let db = bed.participant(2);
    let mut reader = snapshot(&*db).await;
    run(&bed, "UPDATE # SET v = 0").await;
    let shared = reader.share().await.unwrap();
    assert!(shared.begin[1].contains(shared.snapshot.as_deref().unwrap()));
    let own = connect(&bed.url).await;
    own.batch_execute(&shared.begin.join("; ")).await.unwrap();
    let seen = own.query_one_scalar::<i64, _>(&bed.read(1).text, &[&1_i64]).await.unwrap();
    assert_eq!(seen, START);
    let timeout = plain("SHOW idle_in_transaction_session_timeout");
    assert_eq!(first(&mut *reader, timeout).await, Ok(Param::Text("0".into())));
}

#[tokio::test]
async fn the_catalog_tells_what_is_keyed() {
    let Some(bed) = documented("the_catalog_tells_what_is_keyed").await else { return };
    run(
        &bed,
        "CREATE FUNCTION #_f(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1'; \
         CREATE DOMAIN #_d AS int; CREATE TYPE #_e AS ENUM ('a')",
    )
    .await;
    let key = "(k int PRIMARY KEY)";
    let cases = [
        (
            true,
            "(k serial PRIMARY KEY, e #_e, at timestamptz DEFAULT now(), p int8 REFERENCES #)",
            "",
        ),
        (true, "(k int, v int)", "CREATE UNIQUE INDEX ON @ (k) INCLUDE (v)"),
        (true, key, "CREATE TABLE @c (k int REFERENCES @)"),
        (false, key, "CREATE TABLE @c (k int REFERENCES @ ON DELETE CASCADE)"),
        (false, "(k int)", "CREATE INDEX ON @ (k)"),
        (false, "(k int, v int, UNIQUE (k, v))", ""),
        (false, "(k int UNIQUE DEFERRABLE)", ""),
        (false, "(k int, v int)", "CREATE UNIQUE INDEX ON @ (k) WHERE v > 0"),
        (false, "(k int, v int)", "CREATE UNIQUE INDEX ON @ (k, (v + 1))"),
        (false, "(k text)", "CREATE UNIQUE INDEX ON @ (k COLLATE \"POSIX\")"),
        (false, "(k int PRIMARY KEY, v int DEFAULT #_f(1))", ""),
        (false, "(k int PRIMARY KEY CHECK (#_f(k) > 0))", ""),
        (false, "(k int PRIMARY KEY, v int GENERATED ALWAYS AS (#_f(k)) STORED)", ""),
        (false, key, "CREATE INDEX ON @ (#_f(k))"),
        (false, "(k int PRIMARY KEY, v #_d)", ""),
        (false, "(k int PRIMARY KEY) PARTITION BY HASH (k)", ""),
        (false, key, "CREATE TABLE @c () INHERITS (@)"),
        (false, key, "ALTER TABLE @ ENABLE ROW LEVEL SECURITY"),
        (false, key, "CREATE RULE r AS ON DELETE TO @ DO INSTEAD NOTHING"),
        (false, key, "ALTER TABLE @ RENAME TO @c; CREATE VIEW @ AS TABLE @c"),
        (false, key, "DROP TABLE @"),
        (
            false,
            key,
            "CREATE TRIGGER t BEFORE UPDATE ON @ FOR EACH ROW \
             EXECUTE FUNCTION suppress_redundant_updates_trigger()",
        ),
    ];
    let db = bed.participant(2);
    for (at, (expected, columns, then)) in cases.into_iter().enumerate() {
        let table = format!("#_{at}");
        run(&bed, &format!("CREATE TABLE @ {columns}; {then}").replace('@', &table)).await;
        let delete = on(&bed, &format!("DELETE FROM public.{table} WHERE k = $1"));
        let both = sql([bed.insert(99, 1), Statement { rows: Some(1), ..delete }]);
        assert_eq!(db.is_keyed(&both).await, expected, "{columns}; {then}");
    }
}

/// The table in the manual.
#[tokio::test]
async fn the_locks_that_outlast_a_prepare() {
    let Some(bed) = bed("the_locks_that_outlast_a_prepare").await else { return };
    let (change, insert) = ("UPDATE # SET v = 1 WHERE id = 1", "INSERT INTO # VALUES (99, 1)");
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        for (first, then, is_kept) in [
            ("UPDATE # SET v = v WHERE id = 1", change, true),
            ("SELECT FROM # WHERE id = 1 FOR UPDATE", change, true),
            ("SELECT FROM # WHERE id = 1 FOR SHARE", change, true),
            ("SELECT FROM # WHERE id = 1", change, false),
            ("SELECT FROM # WHERE id > 50 FOR UPDATE", insert, false),
        ] {
            run(&bed, &format!("BEGIN ISOLATION LEVEL {level}; {first}; PREPARE TRANSACTION '#'"))
                .await;
            let hasty = on(&bed, &format!("BEGIN; SET LOCAL lock_timeout = 50; {then}"));
            let waited = bed.client.batch_execute(&hasty.text).await.err();
            run(&bed, "ROLLBACK").await;
            run(&bed, "ROLLBACK PREPARED '#'").await;
            let state = waited.as_ref().and_then(|error| Some(error.code()?.code()));
            assert_eq!(state, is_kept.then_some("55P03"), "{level}: {first}");
        }
    }
}

#[tokio::test]
async fn addresses_tell_the_same_database() {
    let Some(bed) = bed("addresses_tell_the_same_database").await else { return };
    for (url, database) in [
        ("postgres://a:secret@LocalHost/bank?schema=x", "127.0.0.1:5432/bank"),
        ("postgresql://bank@127.0.0.1:5432", "127.0.0.1:5432/bank"),
        ("postgres://a@127.0.0.2:2,127.0.0.1:1/b", "127.0.0.1:1,127.0.0.2:2/b"),
        ("mariadb://a:secret@localhost/bank", "127.0.0.1:3306/bank"),
    ] {
        assert_eq!(bed.open(|settings| settings.url = url.into()).database(), Some(database));
    }
}
