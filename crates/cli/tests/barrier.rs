//! `barrier prune` on real databases.

use std::time::{SystemTime, UNIX_EPOCH};

use handfast_client::{
    barrier::{BLANKED_BASE_MS, Dialect, schema},
    wire::ClusterStatus,
};
use mysql_async::prelude::Queryable as _;
use serde_json::{Value, json};

use crate::{node::node_says, run};

/// The table, with 2,500 rows of 40 days, one of 20 days, and one of a run that waits for a year.
/// The first two and the one of 20 days are blanked.
fn table(dialect: Dialect) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let days = std::iter::repeat_n(-40, 2_500).chain([-20, 365]);
    let row = |(n, days): (usize, i64)| {
        let base = if n < 2 || days == -20 { BLANKED_BASE_MS } else { 0 };
        format!("('g{n}', 'hf1_bank_1_2s_0', {})", base + now + days * 86_400_000)
    };
    let rows = Vec::from_iter(days.enumerate().map(row)).join(", ");
    format!(
        "{}\nINSERT INTO handfast_barrier (gid, branch, seen_ms) VALUES {rows}",
        schema(dialect)
    )
}

/// The responses of a node at which `g1` is held, `g2` and `g3` are open, and `g4` is mixed.
fn responses(cluster: &str) -> Vec<(u16, Value)> {
    let mut status = ClusterStatus::default();
    status.cluster = Some(cluster.into());
    let page = |gid: &str, state: &str, next: Option<&str>| {
        let line = json!({ "gid": gid, "state": state, "resources": [], "changed_at_ms": 1 });
        (200, json!({ "transactions": [line], "next": next }))
    };
    vec![
        (200, json!(status)),
        (200, json!({ "held": ["g1"] })),
        page("g2", "running", Some("2")),
        page("g3", "running", None),
        page("g4", "mixed", None),
    ]
}

fn prune(database: &str, responses: Vec<(u16, Value)>, flags: &[&str]) -> (i32, String, String) {
    let (url, _requests) = node_says(responses);
    let command = ["barrier", "prune", database, "--server", &url, "--json", "--older-than"];
    run(&[&command[..], flags].concat())
}

fn only_old_rows_are_deleted(database: &str) {
    let rows_and_kept = |flags: &[&str]| {
        let (code, out, err) = prune(database, responses("bank"), flags);
        assert_eq!(code, 0, "{err}");
        let pruned = serde_json::from_str::<Value>(&out).unwrap();
        json!([pruned["rows"], pruned["kept"]])
    };
    let (code, _, err) = prune(database, responses("other"), &["30d"]);
    assert!(code == 1 && err.contains("cluster `other`"), "{code} {err}");
    assert_eq!(rows_and_kept(&["30d", "--dry-run"]), json!([2_496, 4]));
    assert_eq!(rows_and_kept(&["30d"]), json!([2_496, 4]));
    assert_eq!(rows_and_kept(&["30d"]), json!([0, 0]));
    assert_eq!(rows_and_kept(&["1d", "--anyway"]), json!([1, 0]));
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
    let refuses = |responses: Vec<(u16, Value)>, age: &str, wanted: i32, text: &str| {
        let (code, _, err) = prune(path, responses, &[age]);
        assert!(code == wanted && err.contains(text), "{code} {err}");
    };
    refuses(responses("bank"), "30d", 1, "handfast_barrier");
    db.execute_batch(&table(Dialect::Sqlite)).unwrap();
    refuses(responses("bank"), "30m", 2, "--anyway");
    for (at, response, text) in [
        (1, json!({ "on_hold": ["transactions"] }), "loss status"),
        (3, json!({ "transactions": [], "unchecked": ["node b"] }), "node b"),
    ] {
        let mut changed = responses("bank");
        changed[at].1 = response;
        refuses(changed, "30d", 1, text);
    }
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
