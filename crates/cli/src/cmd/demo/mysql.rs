//! A bank in MariaDB or MySQL: two tables with names of their own.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use handfast_client::{Transaction, params};
use mysql_async::{Conn, Error, Opts, Row, prelude::Queryable as _};

use super::{
    bank::{Books, Database, repeat_removal},
    plan::{ACCOUNTS, BALANCE},
};

const LOOKS: usize = 100;
const BETWEEN_LOOKS: Duration = Duration::from_millis(5);
const LOCK_WAIT_TIMEOUT: u16 = 1205;
const DEADLOCK: u16 = 1213;
/// The branch has ended, or its session has not yet.
const UNKNOWN_BRANCH: u16 = 1397;

/// The node's marker table.
pub fn marker_table(bank: &Database) -> String {
    format!("{}_marker", bank.own)
}

pub async fn open(bank: &Database) -> Result<(), String> {
    let own = &bank.own;
    let rows: Vec<_> = (0..ACCOUNTS).map(|number| format!("({number}, {BALANCE})")).collect();
    let mut conn = connect(bank).await?;
    for sql in [
        format!(
            "CREATE TABLE {own}_account (id INT PRIMARY KEY, balance BIGINT NOT NULL,
             CONSTRAINT {own}_overdrawn CHECK (balance >= 0)) ENGINE = InnoDB"
        ),
        format!(
            "CREATE TABLE {own}_transfer (gid VARCHAR(64) PRIMARY KEY, amount BIGINT NOT NULL)
             ENGINE = InnoDB"
        ),
        format!("INSERT INTO {own}_account VALUES {}", rows.join(", ")),
    ] {
        conn.query_drop(sql).await.map_err(said)?;
    }
    Ok(())
}

pub fn branch(bank: &Database, to: Transaction, name: &str, account: u32, by: i64) -> Transaction {
    let own = &bank.own;
    let gid = to.gid().to_owned();
    let update = format!("UPDATE {own}_account SET balance = balance + ? WHERE id = ?");
    let insert = format!("INSERT INTO {own}_transfer (gid, amount) VALUES (?, ?)");
    to.sql(name, &bank.name, &update, params![by, account])
        .expect_rows(1)
        .sql(name, &bank.name, &insert, params![gid, by])
        .expect_rows(1)
}

pub async fn books(bank: &Database) -> Result<Books, String> {
    let own = &bank.own;
    let mut conn = connect(bank).await?;
    let accounts: Vec<(u32, i64)> =
        conn.query(format!("SELECT id, balance FROM {own}_account")).await.map_err(said)?;
    let entries: Vec<(String, i64)> =
        conn.query(format!("SELECT gid, amount FROM {own}_transfer")).await.map_err(said)?;
    Ok(Books { balances: accounts.into_iter().collect(), entries: entries.into_iter().collect() })
}

pub async fn in_doubt(bank: &Database) -> Result<BTreeSet<String>, String> {
    let branches = prepared(bank, &mut connect(bank).await?).await.map_err(said)?;
    Ok(branches.into_keys().collect())
}

pub async fn kill_sessions(bank: &Database) -> Result<usize, String> {
    // Kill only sessions that are busy with the demo's tables or branches, because others may
    // use the same user. An idle session does not show what it did, so repeat this until one is
    // busy.
    let sql = "SELECT id FROM information_schema.processlist
               WHERE id <> connection_id() AND user = substring_index(user(), '@', 1)
                 AND (locate(?, info) > 0 OR locate(?, info) > 0)";
    let mut conn = connect(bank).await?;
    for _ in 0..LOOKS {
        let ours = (&bank.own, &bank.branches);
        let sessions: Vec<u64> = conn.exec(sql, ours).await.map_err(said)?;
        let mut killed = 0;
        for session in sessions {
            // This fails if the session has ended in the meantime.
            killed += usize::from(conn.query_drop(format!("KILL {session}")).await.is_ok());
        }
        if killed > 0 {
            return Ok(killed);
        }
        tokio::time::sleep(BETWEEN_LOOKS).await;
    }
    Ok(0)
}

pub async fn remove(bank: &Database) -> Result<(), String> {
    let own = &bank.own;
    let mut conn = connect(bank).await?;
    conn.query_drop("SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1")
        .await
        .map_err(said)?;
    let tables = format!("{own}_account, {own}_transfer, {}", marker_table(bank));
    let remove = async || {
        // A branch is left only if the demo was interrupted or has failed. It would block DROP.
        for (gid, format_id) in prepared(bank, &mut conn).await? {
            conn.query_drop(format!("XA ROLLBACK '{gid}','',{format_id}")).await?;
        }
        conn.query_drop(format!("DROP TABLE IF EXISTS {tables}")).await
    };
    repeat_removal(remove, is_blocked).await.map_err(said)
}

fn is_blocked(error: &Error) -> bool {
    let codes = [LOCK_WAIT_TIMEOUT, DEADLOCK, UNKNOWN_BRANCH];
    matches!(error, Error::Server(server) if codes.contains(&server.code))
}

/// The demo's prepared branches, each with its format id, without which MySQL does not find it.
async fn prepared(bank: &Database, conn: &mut Conn) -> Result<BTreeMap<String, i64>, Error> {
    let rows: Vec<Row> = conn.query("XA RECOVER").await?;
    let branch = |row: Row| {
        let length: usize = row.get(1)?;
        let xid: Vec<u8> = row.get(3)?;
        Some((String::from_utf8(xid.get(..length)?.to_vec()).ok()?, row.get(0)?))
    };
    let ours = |(gid, _): &(String, i64)| gid.starts_with(&bank.branches);
    Ok(rows.into_iter().filter_map(branch).filter(ours).collect())
}

async fn connect(bank: &Database) -> Result<Conn, String> {
    let opts = match bank.url.strip_prefix("mariadb://") {
        Some(rest) => Opts::from_url(&format!("mysql://{rest}")),
        None => Opts::from_url(&bank.url),
    };
    let opts = opts.map_err(|_| "the address cannot be read".to_owned())?;
    if opts.db_name().is_none() {
        return Err("the address names no database: mysql://user@host/database".into());
    }
    Conn::new(opts).await.map_err(said)
}

fn said(error: Error) -> String {
    match error {
        Error::Server(server) => server.message,
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits until so many sessions meet the condition.
    async fn until_sessions(bank: &Database, count: u64, condition: &str) {
        let sql = format!("SELECT count(*) FROM information_schema.processlist WHERE {condition}");
        let mut conn = connect(bank).await.unwrap();
        let looks = async { while conn.query_first(&sql).await.unwrap() != Some(count) {} };
        tokio::time::timeout(Duration::from_secs(60), looks).await.expect(condition);
    }

    #[tokio::test]
    async fn a_branch_that_is_prepared_during_the_removal_is_rolled_back() {
        let Some(url) = handfast_testkit::server_url("HANDFAST_TEST_MYSQL") else { return };
        let bank = Database::for_test(url);
        open(&bank).await.unwrap();
        let update = format!("UPDATE {}_account SET balance = 1 WHERE id = 0", bank.own);
        let prepare = async |name| {
            // With the format id of a node's branches.
            let xid = format!("'{}{name}','',0x4846", bank.branches);
            let mut conn = connect(&bank).await.unwrap();
            let sql = format!("XA START {xid}; {update}; XA END {xid}; XA PREPARE {xid}");
            conn.query_drop(sql).await.unwrap();
            let session = conn.id();
            conn.disconnect().await.unwrap();
            until_sessions(&bank, 0, &format!("id = {session}")).await;
        };
        prepare("first").await;
        let removal = async {
            let waits = format!("locate('{update}', info) = 1 AND state = 'updating'");
            until_sessions(&bank, 1, &waits).await;
            assert_eq!(remove(&bank).await, Ok(()));
        };
        tokio::join!(prepare("late"), removal);
        assert_eq!(in_doubt(&bank).await, Ok(BTreeSet::new()));
        let mut conn = connect(&bank).await.unwrap();
        let tables = conn.query::<String, _>(format!("SHOW TABLES LIKE '{}%'", bank.own));
        assert_eq!(tables.await.unwrap(), [""; 0]);
    }
}
