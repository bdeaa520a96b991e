//! A bank in PostgreSQL: two tables in a schema of their own.

use std::collections::BTreeSet;

use handfast_client::{Transaction, params};
use tokio_postgres::{Client, Error, NoTls, error::SqlState};

use super::{
    bank::{Books, Database, repeat_removal},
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
    prepared(bank, watcher.insert(client)).await.map_err(said)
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
    client.batch_execute("SET lock_timeout = '200ms'").await.map_err(said)?;
    let remove = async || {
        // A branch is left only if the demo was interrupted or has failed. It would block DROP.
        for gid in prepared(bank, &client).await? {
            client.batch_execute(&format!("ROLLBACK PREPARED '{gid}'")).await?;
        }
        client.batch_execute(&format!("DROP SCHEMA IF EXISTS {} CASCADE", bank.own)).await
    };
    repeat_removal(remove, is_blocked).await.map_err(said)
}

/// Whether another session holds a lock, is busy with the branch, or has just ended the branch.
fn is_blocked(error: &Error) -> bool {
    let codes = [
        SqlState::LOCK_NOT_AVAILABLE,
        SqlState::T_R_DEADLOCK_DETECTED,
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        SqlState::UNDEFINED_OBJECT,
    ];
    error.code().is_some_and(|code| codes.contains(code))
}

async fn prepared(bank: &Database, client: &Client) -> Result<BTreeSet<String>, Error> {
    let sql = "SELECT gid FROM pg_prepared_xacts
               WHERE database = current_database() AND starts_with(gid, $1)";
    let rows = client.query(sql, &[&bank.branches]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

pub async fn connect(bank: &Database) -> Result<Client, String> {
    let (client, connection) = tokio_postgres::connect(&bank.url, NoTls).await.map_err(said)?;
    tokio::spawn(connection);
    Ok(client)
}

fn said(error: Error) -> String {
    error.as_db_error().map_or_else(|| error.to_string(), |db| db.message().into())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_branch_that_is_prepared_during_the_removal_is_rolled_back() {
        let Some(url) = handfast_testkit::server_url("HANDFAST_TEST_POSTGRES") else { return };
        let bank = Database::for_test(url);
        open(&bank).await.unwrap();
        let branch = |name| {
            let update = format!("UPDATE {}.account SET balance = 1 WHERE id = 0", bank.own);
            format!("BEGIN; {update}; PREPARE TRANSACTION '{}{name}'", bank.branches)
        };
        let (first, late) = (connect(&bank).await.unwrap(), connect(&bank).await.unwrap());
        first.batch_execute(&branch("first")).await.unwrap();
        let late_branch = branch("late");
        let removal = async {
            let waits =
                "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query = $1";
            let looks =
                async { while first.query(waits, &[&late_branch]).await.unwrap().is_empty() {} };
            tokio::time::timeout(Duration::from_secs(60), looks).await.expect(waits);
            remove(&bank).await
        };
        let (late_result, removed) = tokio::join!(late.batch_execute(&late_branch), removal);
        late_result.unwrap();
        assert_eq!(removed, Ok(()));
        assert_eq!(in_doubt(&bank).await, Ok(BTreeSet::new()));
        let schemas =
            first.query("SELECT FROM pg_namespace WHERE nspname = $1", &[&bank.own]).await;
        assert!(schemas.unwrap().is_empty());
    }
}
