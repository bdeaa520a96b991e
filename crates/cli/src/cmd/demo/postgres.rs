//! A bank in PostgreSQL: two tables in a schema of their own.

use std::collections::BTreeSet;

use handfast_client::{Transaction, params};
use tokio_postgres::{Client, NoTls};

use super::{
    bank::{Books, Database},
    plan::{ACCOUNTS, BALANCE},
};

pub async fn open(bank: &Database) -> Result<(), String> {
    let schema = &bank.own;
    let sql = format!(
        "CREATE SCHEMA {schema};
         CREATE TABLE {schema}.account (id int PRIMARY KEY, balance bigint NOT NULL
             CONSTRAINT overdrawn CHECK (balance >= 0));
         CREATE TABLE {schema}.transfer (gid text PRIMARY KEY, amount bigint NOT NULL);
         INSERT INTO {schema}.account SELECT n, {BALANCE}
             FROM generate_series(0, {}) AS n;",
        ACCOUNTS - 1
    );
    connect(bank).await?.batch_execute(&sql).await.map_err(said)
}

pub fn branch(bank: &Database, to: Transaction, name: &str, account: u32, by: i64) -> Transaction {
    let schema = &bank.own;
    let gid = to.gid().to_owned();
    let update = format!("UPDATE {schema}.account SET balance = balance + $1 WHERE id = $2");
    let insert = format!("INSERT INTO {schema}.transfer (gid, amount) VALUES ($1, $2)");
    to.sql(name, &bank.name, &update, params![by, account])
        .expect_rows(1)
        .sql(name, &bank.name, &insert, params![gid, by])
        .expect_rows(1)
}

pub async fn books(bank: &Database) -> Result<Books, String> {
    let schema = &bank.own;
    let client = connect(bank).await?;
    let accounts = format!("SELECT id, balance FROM {schema}.account");
    let entries = format!("SELECT gid, amount FROM {schema}.transfer");
    let accounts = client.query(&accounts, &[]).await.map_err(said)?;
    let entries = client.query(&entries, &[]).await.map_err(said)?;
    let balance = |row: &tokio_postgres::Row| (row.get::<_, i32>(0) as u32, row.get(1));
    Ok(Books {
        balances: accounts.iter().map(balance).collect(),
        entries: entries.iter().map(|row| (row.get(0), row.get(1))).collect(),
    })
}

pub async fn in_doubt(bank: &Database) -> Result<BTreeSet<String>, String> {
    let mut watcher = bank.watcher.lock().await;
    let client = match watcher.take() {
        Some(client) if !client.is_closed() => client,
        _ => connect(bank).await?,
    };
    prepared(bank, watcher.insert(client)).await
}

pub async fn kill_sessions(bank: &Database) -> Result<usize, String> {
    // Kill only sessions whose last statement names the demo's schema or one of its branches,
    // because others may use the same role.
    let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
               WHERE pid <> pg_backend_pid() AND usename = current_user
                 AND (strpos(query, $1) > 0 OR strpos(query, $2) > 0)";
    let client = connect(bank).await?;
    let ours: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&bank.own, &bank.branches];
    Ok(client.query(sql, &ours).await.map_err(said)?.len())
}

pub async fn remove(bank: &Database) -> Result<(), String> {
    let client = connect(bank).await?;
    // A branch is left only if the demo was interrupted or has failed. It would block DROP.
    for gid in prepared(bank, &client).await? {
        client.batch_execute(&format!("ROLLBACK PREPARED '{gid}'")).await.map_err(said)?;
    }
    let drop = format!("DROP SCHEMA IF EXISTS {} CASCADE", bank.own);
    client.batch_execute(&format!("SET lock_timeout = '5s'; {drop}")).await.map_err(said)
}

async fn prepared(bank: &Database, client: &Client) -> Result<BTreeSet<String>, String> {
    let sql = "SELECT gid FROM pg_prepared_xacts
               WHERE database = current_database() AND starts_with(gid, $1)";
    let rows = client.query(sql, &[&bank.branches]).await.map_err(said)?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

pub async fn connect(bank: &Database) -> Result<Client, String> {
    let (client, connection) = tokio_postgres::connect(&bank.url, NoTls).await.map_err(said)?;
    tokio::spawn(connection);
    Ok(client)
}

fn said(error: tokio_postgres::Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), |db| db.message().into())
}
