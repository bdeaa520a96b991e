//! `handfast tables`, whose SQL goes into a migration as it is.

use mysql_async::prelude::Queryable as _;

use crate::run;

const TABLES: [&str; 4] =
    ["handfast_barrier", "handfast_fence", "handfast_projection", "handfast_outbox"];

/// The statements twice, because a migration may meet tables that exist, and a query of each table.
fn migration(database: &str, tables: &[&str]) -> String {
    let (code, sql, err) = run(&["tables", "--for", database]);
    assert_eq!(code, 0, "{err}");
    let queries = Vec::from_iter(tables.iter().map(|table| format!("SELECT * FROM {table};")));
    format!("{sql}{sql}{}", queries.concat())
}

#[test]
fn sqlite_gets_all_tables_but_the_outbox() {
    let db = rusqlite::Connection::open_in_memory().unwrap();
    assert_eq!(db.execute_batch(&migration("sqlite", &TABLES[..3])), Ok(()));
    assert!(db.execute_batch("SELECT * FROM handfast_outbox").is_err());
}

#[tokio::test]
async fn postgres_gets_all_tables() {
    let Some(url) = handfast_testkit::server_url("HANDFAST_TEST_POSTGRES") else { return };
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let own = format!("tables_{}", std::process::id());
    let sql = migration("postgres", &TABLES);
    let script = format!("BEGIN; CREATE SCHEMA {own}; SET search_path = {own}; {sql} ROLLBACK");
    assert_eq!(client.batch_execute(&script).await.map_err(|error| format!("{error:?}")), Ok(()));
}

#[tokio::test]
async fn mysql_gets_all_tables() {
    let Some(url) = handfast_testkit::server_url("HANDFAST_TEST_MYSQL") else { return };
    let mut conn = mysql_async::Conn::from_url(url).await.unwrap();
    let own = format!("tables_{}", std::process::id());
    let sql = migration("mysql", &TABLES);
    conn.query_drop(format!("CREATE DATABASE {own}; USE {own}; {sql}")).await.unwrap();
    let mut made: Vec<String> = conn.query("SHOW TABLES").await.unwrap();
    conn.query_drop(format!("DROP DATABASE {own}")).await.unwrap();
    made.retain(|table| TABLES.contains(&table.as_str()));
    assert_eq!(made.len(), TABLES.len(), "{made:?}");
}
