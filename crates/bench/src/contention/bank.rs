//! A node over two databases or shards with accounts, and transfers between them.

use std::{
    cell::Cell,
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    ops::RangeInclusive,
    process::Command,
};

use handfast_client::{Shard, ShardValue};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    Args, Result,
    bank::{ACCOUNTS, check_total, eventually, open_accounts, total},
    link::Link,
    node::{self, Process},
    saga::{Connection, Service},
};

/// What keeps the accounts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Two PostgreSQL servers.
    Postgres,
    /// The same, with statements from which the node cannot predict the rows.
    Functions,
    /// The same, and each transfer takes a lock for each of its accounts.
    Locks,
    /// The same as the first, and each transfer begins with a step at a service.
    Sagas,
    /// Two databases of a MariaDB server.
    Mariadb,
    /// Two shards.
    Shards,
}

/// The accounts of the two resources from which a transfer picks its own at random.
pub type Accounts = [RangeInclusive<u64>; 2];

/// A running node with its resources.
pub struct Bank {
    /// The node.
    pub node: Process,
    kind: Kind,
    urls: Vec<String>,
    /// The number of transfers that were sent, and of those that committed.
    sent: Cell<u64>,
    moved: Cell<u64>,
    random: RandomState,
    _shards: Vec<Process>,
    _dir: TempDir,
}

impl Kind {
    /// Its name in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "PostgreSQL",
            Self::Functions => "PostgreSQL, through a function",
            Self::Locks => "PostgreSQL, with locks",
            Self::Sagas => "PostgreSQL, after a step",
            Self::Mariadb => "MariaDB",
            Self::Shards => "shards",
        }
    }
}

impl Bank {
    /// Creates empty accounts, and starts a node with the default settings.
    pub async fn start(args: &Args, kind: Kind) -> Result<Self> {
        Self::start_as(Command::new(&args.binary), args, kind).await
    }

    /// The same with a program that runs the node, such as valgrind.
    pub async fn start_as(program: Command, args: &Args, kind: Kind) -> Result<Self> {
        let (dir, mut shards, mut urls) = (node::directory()?, Vec::new(), Vec::new());
        let mut flags = Vec::new();
        if kind == Kind::Sagas {
            let service = format!("noop=service+http://127.0.0.1:{}", Service::start(0)?.port);
            flags.extend(["--resource".into(), service]);
        }
        for (side, name) in ["a", "b"].into_iter().enumerate() {
            let url = match kind {
                Kind::Shards => {
                    let data = dir.path().join(name);
                    let shard = Process::start(&args.binary, "shard", &data, &[]).await?;
                    let account = |id| (format!("account:{id}"), ShardValue::Int(0));
                    let accounts: BTreeMap<_, _> = (1..=ACCOUNTS).map(account).collect();
                    Shard::builder(&shard.url).build_shard()?.load(&accounts).await?;
                    shards.push(shard);
                    shards[side].url.clone()
                }
                Kind::Mariadb => create(args.mariadb.as_ref().ok_or("no MariaDB")?, name).await?,
                _ => {
                    create(args.postgres.get(side).ok_or("two PostgreSQL are needed")?, name)
                        .await?
                }
            };
            flags.extend(["--resource".into(), format!("{name}={url}")]);
            urls.push(url);
        }
        let node = Process::start_as(program, "serve", &dir.path().join("node"), &flags).await?;
        let (sent, moved, random) = (Cell::new(0), Cell::new(0), RandomState::new());
        Ok(Self { node, kind, urls, sent, moved, random, _shards: shards, _dir: dir })
    }

    /// The request for a transfer of 1.
    pub fn request(&self, [from, to]: &Accounts) -> Value {
        self.sent.update(|sent| sent + 1);
        let pick = |side: &str, ids: &RangeInclusive<u64>| {
            let random = self.random.hash_one((side, self.sent.get()));
            ids.start() + random % (ids.end() - ids.start() + 1)
        };
        let (from, to) = (pick("a", from), pick("b", to));
        let branches = [self.branch("a", from, -1), self.branch("b", to, 1)];
        match self.kind {
            Kind::Locks => {
                json!({ "branches": branches, "locks": [format!("a-{from}"), format!("b-{to}")] })
            }
            Kind::Sagas => {
                let step = json!({ "name": "one", "resource": "noop", "kind": "step",
                    "do": "POST /one", "undo": "POST /one-undo" });
                json!({ "branches": [step, branches[0], branches[1]] })
            }
            _ => json!({ "branches": branches }),
        }
    }

    fn branch(&self, name: &str, id: u64, by: i64) -> Value {
        let text = match self.kind {
            Kind::Shards => {
                let add = json!({ "op": "add", "key": format!("account:{id}"), "by": by });
                return json!({ "name": name, "resource": name, "keys": [add] });
            }
            Kind::Functions => "SELECT book($1, $2)",
            Kind::Mariadb => "UPDATE account SET balance = balance + ? WHERE id = ?",
            _ => "UPDATE account SET balance = balance + $1 WHERE id = $2",
        };
        json!({ "name": name, "resource": name, "sql": [[text, [by, id], { "rows": 1 }]] })
    }

    /// Runs a transfer. It is an error if it does not commit.
    pub async fn transfer(&self, connection: &mut Connection, accounts: &Accounts) -> Result<()> {
        self.commit(connection, "/v1/transactions", &self.request(accounts)).await
    }

    /// Sends a request that commits a transfer.
    pub async fn commit(
        &self,
        connection: &mut Connection,
        path: &str,
        body: &Value,
    ) -> Result<()> {
        let answer: Value =
            serde_json::from_slice(&connection.post(path, body.to_string()).await?)?;
        if answer["outcome"] != "committed" {
            return Err(format!("not committed: {answer}").into());
        }
        self.moved.update(|moved| moved + 1);
        Ok(())
    }

    /// Checks that the transfers that were reported as committed are in the books, and no others.
    pub async fn verify(&self) -> Result<()> {
        let moved = i64::try_from(self.moved.get())?;
        for (url, expected) in self.urls.iter().zip([-moved, moved]) {
            eventually(async || check_total(self.sum(url).await?, expected)).await?;
        }
        Ok(())
    }

    async fn sum(&self, url: &str) -> Result<i64> {
        if self.kind != Kind::Shards {
            return total(&mut Link::connect(url).await?).await;
        }
        let keys = Shard::builder(url).build_shard()?.keys("account:").await?;
        let amount = |value: &ShardValue| if let ShardValue::Int(n) = value { *n } else { 0 };
        Ok(keys.values().map(amount).sum())
    }
}

/// Creates a database with accounts at a server, and returns its address.
async fn create(server: &str, name: &str) -> Result<String> {
    let database = format!("handfast_contention_{name}");
    let mut link = Link::connect(server).await?;
    let force = if link.is_postgres() { "WITH (FORCE)" } else { "" };
    link.send(&format!("DROP DATABASE IF EXISTS {database} {force}")).await?;
    link.send(&format!("CREATE DATABASE {database}")).await?;
    let url = format!("{}/{database}", server.rsplit_once('/').ok_or("no database")?.0);
    let mut link = Link::connect(&url).await?;
    open_accounts(&mut link).await?;
    if link.is_postgres() {
        let function = "CREATE FUNCTION book(bigint, bigint) RETURNS bigint LANGUAGE sql AS \
                        'UPDATE account SET balance = balance + $1 WHERE id = $2 RETURNING id'";
        link.send(function).await?;
    }
    Ok(url)
}
