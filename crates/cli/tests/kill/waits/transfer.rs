//! A saga of SQL steps: a debit in PostgreSQL, a credit in MariaDB, and a receipt. Each statement
//! adds a row, and nothing but the marks keeps it from doing that twice.

use mysql_async::{Conn, prelude::Queryable as _};
use serde_json::{Value, json};

use super::{Site, at_each, plain_postgres, same};
use crate::kill::{Result, node::Way, said, store::sql};

#[rustfmt::skip]
const COMMITS: [&str; 11] = [
    "before_sync:*", "after_sync:*", "request_taken", "before_do.0", "after_do.0", "before_do.1",
    "after_do.1", "before_reply", "before_deliver.2", "after_deliver.2", "before_flush",
];
#[rustfmt::skip]
const ABORTS: [&str; 9] = [
    "before_do.2", "after_do.2", "before_sync:4", "after_sync:4", "before_undo.1", "after_undo.1",
    "before_undo.0", "after_undo.0", "before_flush",
];

#[tokio::test(flavor = "multi_thread")]
async fn sql_steps_happen_once_wherever_their_node_dies() {
    let Some(postgres) = plain_postgres() else { return };
    let given = std::env::var("HANDFAST_TEST_MYSQL").unwrap();
    let given = given.split(',').next().unwrap();
    let name = format!("kill_steps_{}", std::process::id());
    mysql(given, &format!("DROP DATABASE IF EXISTS {name}; CREATE DATABASE {name}")).await.unwrap();
    let mariadb = format!("{}/{name}", given.rsplit_once('/').unwrap().0);
    let table =
        "CREATE TABLE entry (id SERIAL, site INT, amount INT CHECK (amount <> 0), debit INT)";
    sql(&postgres.url, table).await.unwrap();
    mysql(&mariadb, table).await.unwrap();
    let banks = [("debit", &*postgres.url), ("credit", &*mariadb)];
    let commits = async |site: &mut Site| transfer(site, banks.map(|bank| bank.1), true).await;
    let aborts = async |site: &mut Site| transfer(site, banks.map(|bank| bank.1), false).await;
    at_each((&Way::Restart, &banks), &COMMITS, &commits).await;
    at_each((&Way::Restart, &banks), &ABORTS, &aborts).await;
    let way = Way::TakeOver(postgres.url.clone());
    at_each((&way, &banks), &["after_do.0", "after_do.1", "after_deliver.2"], &commits).await;
    at_each((&way, &banks), &["after_undo.1", "after_undo.0"], &aborts).await;
    mysql(given, &format!("DROP DATABASE {name}")).await.unwrap();
}

async fn transfer(site: &mut Site, [postgres, mariadb]: [&str; 2], commits: bool) -> Result<()> {
    let (status, state) = if commits { (200, "committed") } else { (409, "aborted") };
    site.post("transactions", &request(site.number, commits), status).await?;
    site.comes_to("transfer", state).await?;
    site.has_ended().await?;
    let of_site = format!("FROM entry WHERE site = {} ORDER BY id", site.number);
    let id = sql(postgres, &format!("SELECT id {of_site}")).await?.remove(0);
    let entries = format!("SELECT CONCAT(amount, ' for ', COALESCE(debit, id)) {of_site}");
    let (debits, credits): (&[i32], &[i32]) =
        if commits { (&[-100, 1], &[100]) } else { (&[-100, 100], &[100, -100]) };
    let lines = |all: &[i32]| all.iter().map(|by| format!("{by} for {id}")).collect::<Vec<_>>();
    same("the debits", sql(postgres, &entries).await?, lines(debits))?;
    same("the credits", mysql(mariadb, &entries).await?, lines(credits))
}

/// Every later entry names the first, so a repeated debit must give its first output. The last
/// branch is a receipt, or a step that breaks a constraint.
fn request(site: u32, commits: bool) -> Value {
    let entry = |amount: i32, debit: &str| {
        let insert = "INSERT INTO entry (site, amount, debit) VALUES";
        let insert = format!("{insert} ({site}, {amount}, {debit})");
        json!({ "sql": [[insert, [{ "output": "debit.id" }]]] })
    };
    let first = format!("INSERT INTO entry (site, amount) VALUES ({site}, -100) RETURNING id");
    let (kind, amount) = if commits { ("deliver", 1) } else { ("step", 0) };
    json!({ "gid": "transfer", "branches": [
        {
            "name": "debit", "resource": "debit", "kind": "step",
            "do": { "sql": [[first, []]] }, "undo": entry(100, "$1"),
        },
        {
            "name": "credit", "resource": "credit", "kind": "step",
            "do": entry(100, "?"), "undo": entry(-100, "?"),
        },
        { "name": "last", "resource": "debit", "kind": kind, "do": entry(amount, "$1") },
    ] })
}

/// Runs statements, and returns the only column of the first one's rows.
async fn mysql(url: &str, statements: &str) -> Result<Vec<String>> {
    let mut connection = Conn::from_url(url).await.map_err(said)?;
    let rows = connection.query(statements).await.map_err(said)?;
    connection.disconnect().await.map_err(said)?;
    Ok(rows)
}
