//! The pairs of participants between which money moves.

use std::path::Path;

use xtask::{
    process::Interrupt,
    servers::{Kind as Product, MARIADB, Options, POSTGRES, Servers},
};

pub(super) use crate::has_databases;

use super::{
    Result,
    bank::{Bank, EventBank, Mysql, Postgres, ShardBank},
    node::{Node, Way},
    process::Process,
    said,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Shards,
    TwoPostgres,
    PostgresAndMariadb,
    ShardAndEvents,
}

impl Kind {
    /// Those in the table of docs/internals/testing.md.
    pub const ALL: [Self; 3] = [Self::Shards, Self::TwoPostgres, Self::PostgresAndMariadb];

    /// What the participants are: who pays, who is paid.
    pub fn names(self) -> [&'static str; 2] {
        match self {
            Self::Shards => ["shard", "shard"],
            Self::TwoPostgres => ["PostgreSQL", "PostgreSQL"],
            Self::PostgresAndMariadb => ["PostgreSQL", "MariaDB"],
            Self::ShardAndEvents => ["shard", "events"],
        }
    }
}

/// One pair. Databases are its own, since they are crashed, and live as long as it does.
pub struct World {
    databases: Option<[Bank; 2]>,
    kind: Kind,
    /// How its nodes come back.
    pub way: Way,
    cases: u32,
}

impl World {
    /// Starts what it needs. To be used on this thread only, as the servers demand.
    pub fn start(kind: Kind) -> Result<Self> {
        let start = |two: [&'static Product; 2]| {
            let servers = Servers::start(&Options::of(two), &Interrupt::default()).map_err(said)?;
            Ok::<_, String>(servers.0.try_into().map_err(|_| "two were asked for")?)
        };
        let databases = match kind {
            Kind::Shards | Kind::ShardAndEvents => None,
            Kind::TwoPostgres => {
                let two: [_; 2] = start([&POSTGRES, &POSTGRES])?;
                Some(two.map(|server| Bank::Postgres(Postgres::new(server))))
            }
            Kind::PostgresAndMariadb => {
                let [postgres, mariadb] = start([&POSTGRES, &MARIADB])?;
                let first = Bank::Postgres(Postgres::new(postgres));
                Some([first, Bank::Mysql(Mysql::new(mariadb))])
            }
        };
        Ok(Self { databases, kind, way: Way::Restart, cases: 0 })
    }

    /// A name for the next case, no other's beginning.
    pub fn next(&mut self) -> String {
        self.cases += 1;
        format!("k{:04}", self.cases)
    }

    /// The banks of a case: those in databases open new accounts, shards are new.
    pub fn banks(&mut self, node: &Node, directory: &Path) -> Banks<'_> {
        match &mut self.databases {
            Some(banks) => Banks::Lent(banks),
            None => Banks::Own(Box::new(["debit", "credit"].map(|name| {
                if self.kind == Kind::ShardAndEvents && name == "credit" {
                    return Bank::Events(EventBank::of(node));
                }
                let words = ["shard", "--coordinator", &node.url];
                let process = Process::new(directory, name, &words);
                Bank::Shard(ShardBank { process, variables: Vec::new() })
            }))),
        }
    }
}

/// The banks of one case.
pub enum Banks<'a> {
    Own(Box<[Bank; 2]>),
    Lent(&'a mut [Bank; 2]),
}

impl std::ops::Deref for Banks<'_> {
    type Target = [Bank; 2];

    fn deref(&self) -> &[Bank; 2] {
        match self {
            Self::Own(banks) => banks,
            Self::Lent(banks) => banks,
        }
    }
}

impl std::ops::DerefMut for Banks<'_> {
    fn deref_mut(&mut self) -> &mut [Bank; 2] {
        match self {
            Self::Own(banks) => banks,
            Self::Lent(banks) => banks,
        }
    }
}

/// The pairs of the table that can be had here.
pub fn available() -> Vec<Kind> {
    if has_databases() { Kind::ALL.into() } else { vec![Kind::Shards] }
}
