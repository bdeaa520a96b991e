//! The databases and processes of a test.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
};

use handfast_histories::{Key, Shape};
use handfast_testkit::{Node, PATIENCE, server_urls, skip, within};
use mysql_async::prelude::Queryable as _;

use crate::request::name;

/// The keys of each shape that a database has rows for.
const KEYS: u32 = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Postgres,
    Mysql,
    Shard,
    Events,
}

impl Kind {
    /// The name of a resource begins with its kind.
    pub fn of(resource: &str) -> Self {
        match resource.split('-').next() {
            Some("postgres") => Self::Postgres,
            Some("mysql") => Self::Mysql,
            Some("shard") => Self::Shard,
            _ => Self::Events,
        }
    }

    /// The shapes of its keys. The first is an item.
    pub fn shapes(self) -> &'static [Shape] {
        match self {
            Self::Postgres | Self::Mysql => &[Shape::List, Shape::Sum, Shape::Set],
            Self::Shard => &[Shape::Sum, Shape::Set],
            Self::Events => &[Shape::List, Shape::Set],
        }
    }
}

/// A database with empty keys. It is dropped with this value.
pub struct Database {
    pub url: String,
    server: String,
    name: String,
}

impl Database {
    /// `None` if no such server is given.
    pub fn create(resource: &'static str) -> Option<Self> {
        let is_postgres = Kind::of(resource) == Kind::Postgres;
        let variable = if is_postgres { "HANDFAST_TEST_POSTGRES" } else { "HANDFAST_TEST_MYSQL" };
        let mut servers = server_urls(variable)?.into_iter();
        let server = if resource.ends_with('b') { servers.next_back() } else { servers.next() }?;
        let database = format!("histories_{}_{}", std::process::id(), next());
        execute(&server, &format!("CREATE DATABASE {database}")).unwrap();
        let url = format!("{}/{database}", server.rsplit_once('/').unwrap().0);
        let rows = |shape, content| {
            let row = |number| format!("('{}', {content})", name(Key { resource, shape, number }));
            (0..KEYS).map(row).collect::<Vec<_>>().join(", ")
        };
        let (lists, sums) = (rows(Shape::List, "''"), rows(Shape::Sum, "0"));
        let tables = format!(
            "CREATE TABLE list_of (name varchar(40) PRIMARY KEY, content varchar(200) NOT NULL);
             CREATE TABLE sum_of (name varchar(40) PRIMARY KEY, content bigint NOT NULL);
             CREATE TABLE set_of (name varchar(40), content int, PRIMARY KEY (name, content));
             INSERT INTO list_of VALUES {lists};
             INSERT INTO sum_of VALUES {sums}"
        );
        execute(&url, &tables).unwrap();
        Some(Self { url, server, name: database })
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let drop = match self.server.starts_with("postgres") {
            true => format!("DROP DATABASE {} WITH (FORCE)", self.name),
            false => format!("SET lock_wait_timeout = 2; DROP DATABASE {}", self.name),
        };
        // After a failed test, a prepared branch may keep it.
        let _ = execute(&self.server, &drop);
    }
}

fn execute(url: &str, statements: &str) -> Result<(), Box<dyn std::error::Error>> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        if url.starts_with("postgres") {
            let (client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await?;
            tokio::spawn(connection);
            return Ok(client.batch_execute(statements).await?);
        }
        let mut connection = mysql_async::Conn::from_url(url).await?;
        for statement in statements.split(';') {
            connection.query_drop(statement).await?;
        }
        Ok(connection.disconnect().await?)
    })
}

/// Runs `handfast` with these arguments, and waits until it is ready. `None` if it is not built.
pub fn start_server(arguments: &[String], address: &str, data: Option<&Path>) -> Option<Node> {
    let tests = env::current_exe().unwrap();
    let built = || tests.ancestors().map(|above| above.join("handfast")).find(|it| it.is_file());
    let program = env::var_os("HANDFAST_BINARY").map(PathBuf::from).or_else(built);
    let Some(program) = program.filter(|program| program.exists()) else {
        return skip("the program `handfast` is missing");
    };
    let mut command = Command::new(program);
    command.args(arguments).args(["--listen", address]).env_clear();
    if let Some(data) = data {
        command.arg("--data-dir").arg(data);
    }
    command.env("HANDFAST_LOG_LEVEL", "warn");
    let mut server = Node::new(command, address);
    server.launch(&[]).unwrap();
    let is_ready = within(PATIENCE, || server.is_ready());
    assert!(is_ready, "it is not ready:\n{}", server.log_tail());
    Some(server)
}

fn next() -> u32 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
