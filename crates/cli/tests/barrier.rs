//! `barrier prune` on real databases.

use std::time::{SystemTime, UNIX_EPOCH};

use handfast_client::barrier::{Dialect, schema};
use mysql_async::prelude::Queryable as _;
use serde_json::Value;

use crate::run;

/// The table, with 2,500 rows of 40 days, one of 20 days, and one of a run that waits for a year.
fn table(dialect: Dialect) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let days = std::iter::repeat_n(-40, 2_500).chain([-20, 365]);
    let row = |(n, days): (usize, i64)| format!("('g{n}', 'b', {})", now + days * 86_400_000);
    let rows = Vec::from_iter(days.enumerate().map(row)).join(", ");
    format!(
        "{}\nINSERT INTO handfast_barrier (gid, branch, seen_ms) VALUES {rows}",
        schema(dialect)
    )
}

fn only_old_rows_are_deleted(database: &str) {
    let prune = |flags: &[&str]| {
        run(&[&["barrier", "prune", database, "--json", "--older-than"], flags].concat())
    };
    let rows = |flags: &[&str]| {
        let (code, out, err) = prune(flags);
        assert_eq!(code, 0, "{err}");
        serde_json::from_str::<Value>(&out).unwrap()["rows"].clone()
    };
    let (code, _, err) = prune(&["30m"]);
    assert!(code == 2 && err.contains("--anyway"), "{code} {err}");
    assert_eq!(rows(&["30d", "--dry-run"]), 2_500);
    assert_eq!(rows(&["30d"]), 2_500);
    assert_eq!(rows(&["30d"]), 0);
    assert_eq!(rows(&["0s", "--anyway"]), 1);
}

/// The first test server in a variable, and the name and address of a new database there.
fn server(variable: &str) -> Option<(String, String, String)> {
    let url = handfast_testkit::server_url(variable)?;
    let name = format!("prune_{}", std::process::id());
    let own = format!("{}/{name}", url.rsplit_once('/').unwrap().0);
    Some((url, name, own))
}

#[test]
fn sqlite_is_pruned() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let db = rusqlite::Connection::open(file.path()).unwrap();
    let path = file.path().to_str().unwrap();
    let (code, _, err) = run(&["barrier", "prune", path, "--older-than", "30d"]);
    assert!(code == 1 && err.contains("handfast_barrier"), "{code} {err}");
    db.execute_batch(&table(Dialect::Sqlite)).unwrap();
    only_old_rows_are_deleted(path);
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_is_pruned() {
    let Some((url, name, own)) = server("HANDFAST_TEST_POSTGRES") else { return };
    let execute = async |url: &str, sql: &str| {
        let (client, connection) =
            tokio_postgres::connect(url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        client.batch_execute(sql).await.unwrap();
    };
    execute(&url, &format!("CREATE DATABASE {name}")).await;
    execute(&own, &table(Dialect::Postgres)).await;
    only_old_rows_are_deleted(&own);
    execute(&url, &format!("DROP DATABASE {name} WITH (FORCE)")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_is_pruned() {
    let Some((url, name, own)) = server("HANDFAST_TEST_MYSQL") else { return };
    let mut conn = mysql_async::Conn::from_url(url).await.unwrap();
    let table = table(Dialect::Mysql);
    conn.query_drop(format!("CREATE DATABASE {name}; USE {name}; {table}")).await.unwrap();
    only_old_rows_are_deleted(&own);
    conn.query_drop(format!("DROP DATABASE {name}")).await.unwrap();
}
