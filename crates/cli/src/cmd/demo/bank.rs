//! A bank: accounts, and a ledger entry for every transfer, written in the same branch.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use handfast_client::{Shard, ShardValue, Transaction, wire::KeyOp};
use tokio::sync::Mutex;
use tokio_postgres::Client;

use super::{
    mysql,
    plan::{ACCOUNTS, BALANCE},
    postgres,
};

/// How long the sessions of killed nodes may keep a bank from being removed.
const REMOVE_WITHIN: Duration = Duration::from_secs(30);
const BETWEEN_REMOVALS: Duration = Duration::from_millis(20);

/// One of the two banks.
pub enum Bank {
    Shard(ShardBank),
    Postgres(Database),
    Mysql(Database),
}

/// A database with a bank in it, or with the store of a cluster.
pub struct Database {
    pub name: String,
    /// Its address. It may hold a password, so it must never be shown.
    pub url: String,
    /// The schema of the bank, or the prefix of its tables.
    pub own: String,
    /// The prefix of the ids of the node's branches.
    pub branches: String,
    /// The connection that asks a PostgreSQL for branches in doubt, many times a second.
    pub watcher: Mutex<Option<Client>>,
}

#[cfg(test)]
impl Database {
    pub fn for_test(url: String) -> Self {
        let own = handfast_example_kit::fresh_name().replace('-', "_");
        Self { name: "a".into(), url, branches: format!("{own}_"), own, watcher: Mutex::default() }
    }
}

/// The contents of a bank.
#[derive(Default)]
pub struct Books {
    pub balances: BTreeMap<u32, i64>,
    /// The amount that each transfer has added here, by gid.
    pub entries: BTreeMap<String, i64>,
}

/// Whether this is the address of a database in which a bank can be opened.
pub fn is_database(url: &str) -> bool {
    is_postgres(url) || matches!(url.split("://").next(), Some("mysql" | "mariadb"))
}

/// Whether this is the address of a PostgreSQL.
pub fn is_postgres(url: &str) -> bool {
    matches!(url.split("://").next(), Some("postgres" | "postgresql"))
}

/// Repeats a removal while it fails because of the sessions of killed nodes. A session still runs
/// what it has received, so it may prepare a branch after the others were rolled back.
pub async fn repeat_removal<E>(
    mut remove: impl AsyncFnMut() -> Result<(), E>,
    is_blocked: fn(&E) -> bool,
) -> Result<(), E> {
    let end = Instant::now() + REMOVE_WITHIN;
    loop {
        match remove().await {
            Err(error) if is_blocked(&error) && Instant::now() < end => {
                tokio::time::sleep(BETWEEN_REMOVALS).await;
            }
            result => return result,
        }
    }
}

impl Bank {
    /// A bank in a database. [`is_database`] must be true for the address.
    pub fn of(database: Database) -> Self {
        match is_postgres(&database.url) {
            true => Self::Postgres(database),
            false => Self::Mysql(database),
        }
    }

    /// Its database; `None` for a shard.
    pub fn database(&self) -> Option<&Database> {
        match self {
            Self::Shard(_) => None,
            Self::Postgres(database) | Self::Mysql(database) => Some(database),
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Shard(bank) => &bank.name,
            Self::Postgres(database) | Self::Mysql(database) => &database.name,
        }
    }

    /// Its address. It may hold a password, so it must never be shown.
    pub fn url(&self) -> &str {
        match self {
            Self::Shard(bank) => &bank.url,
            Self::Postgres(database) | Self::Mysql(database) => &database.url,
        }
    }

    /// The node's marker table there.
    pub fn marker_table(&self) -> Option<String> {
        match self {
            Self::Shard(_) => None,
            Self::Postgres(database) => Some(format!("{}.marker", database.own)),
            Self::Mysql(database) => Some(mysql::marker_table(database)),
        }
    }

    /// Creates the accounts.
    pub async fn open(&self) -> Result<(), String> {
        match self {
            Self::Shard(bank) => bank.open().await,
            Self::Postgres(database) => postgres::open(database).await,
            Self::Mysql(database) => mysql::open(database).await,
        }
        .map_err(|e| format!("failed to open accounts in {}: {e}", self.name()))
    }

    /// Adds the branch that changes an account here.
    pub fn branch(&self, to: Transaction, name: &str, account: u32, by: i64) -> Transaction {
        match self {
            Self::Shard(bank) => bank.branch(to, name, account, by),
            Self::Postgres(database) => postgres::branch(database, to, name, account, by),
            Self::Mysql(database) => mysql::branch(database, to, name, account, by),
        }
    }

    pub async fn books(&self) -> Result<Books, String> {
        match self {
            Self::Shard(bank) => bank.books().await,
            Self::Postgres(database) => postgres::books(database).await,
            Self::Mysql(database) => mysql::books(database).await,
        }
        .map_err(|e| format!("failed to read the books of {}: {e}", self.name()))
    }

    /// The branches of this demo that are in doubt here.
    pub async fn in_doubt(&self) -> Result<BTreeSet<String>, String> {
        match self {
            Self::Shard(bank) => bank.in_doubt().await,
            Self::Postgres(database) => postgres::in_doubt(database).await,
            Self::Mysql(database) => mysql::in_doubt(database).await,
        }
    }

    /// Kills the database sessions that work for this demo, and returns their number.
    pub async fn kill_sessions(&self) -> Result<usize, String> {
        match self {
            Self::Shard(_) => Ok(0),
            Self::Postgres(database) => postgres::kill_sessions(database).await,
            Self::Mysql(database) => mysql::kill_sessions(database).await,
        }
        .map_err(|e| format!("failed to kill sessions of {}: {e}", self.name()))
    }

    /// Removes everything that [`open`](Self::open) has created.
    pub async fn remove(&self) -> Result<(), String> {
        match self {
            Self::Shard(_) => Ok(()),
            Self::Postgres(database) => postgres::remove(database).await,
            Self::Mysql(database) => mysql::remove(database).await,
        }
        .map_err(|e| format!("failed to clean up in {}: {e}", self.name()))
    }
}

/// A bank in a shard: keys `account:<number>` and `transfer:<gid>`.
pub struct ShardBank {
    pub name: String,
    pub url: String,
    pub shard: Shard,
}

impl ShardBank {
    async fn open(&self) -> Result<(), String> {
        let account = |number| (format!("account:{number}"), ShardValue::Int(BALANCE));
        self.shard.load(&(0..ACCOUNTS).map(account).collect()).await.map_err(|e| e.to_string())
    }

    fn branch(&self, to: Transaction, name: &str, account: u32, by: i64) -> Transaction {
        // The amount is added to the entry instead of replacing it, so that a branch that was
        // applied twice shows.
        let entry = format!("transfer:{}", to.gid());
        let operations = vec![
            KeyOp::Add { key: format!("account:{account}"), by, min: Some(0), max: None },
            KeyOp::Add { key: entry, by, min: None, max: None },
        ];
        to.keys(name, &self.name, operations)
    }

    async fn books(&self) -> Result<Books, String> {
        let mut books = Books::default();
        let odd = |key: &str| format!("odd key {key}");
        for (key, value) in self.shard.keys("").await.map_err(|e| e.to_string())? {
            let ShardValue::Int(value) = value else { return Err(odd(&key)) };
            if let Some(gid) = key.strip_prefix("transfer:") {
                books.entries.insert(gid.into(), value);
            } else {
                let number = key.strip_prefix("account:").and_then(|n| n.parse().ok());
                books.balances.insert(number.ok_or_else(|| odd(&key))?, value);
            }
        }
        Ok(books)
    }

    async fn in_doubt(&self) -> Result<BTreeSet<String>, String> {
        let branches = self.shard.in_doubt().await.map_err(|e| e.to_string())?;
        Ok(branches.into_iter().collect())
    }
}
