//! A node with the databases `a` and `b`, each with accounts of its own.

use std::sync::Arc;

use handfast_node::{Config, Node};
use handfast_storage::{Memory, Storage as _};
use handfast_testkit::{Relay, server_urls};
use mysql_async::prelude::Queryable as _;
use tokio_postgres::SimpleQueryMessage;

use super::until;

pub const POSTGRES: &str = "HANDFAST_TEST_POSTGRES";
pub const MYSQL: &str = "HANDFAST_TEST_MYSQL";

const TABLE: &str = "CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL); \
                     INSERT INTO account VALUES (1, 100), (2, 100)";

pub enum Connection {
    Postgres(tokio_postgres::Client),
    Mysql(mysql_async::Conn),
}

impl Connection {
    pub async fn to(url: &str) -> Self {
        if url.starts_with("mysql") {
            return Self::Mysql(mysql_async::Conn::from_url(url).await.unwrap());
        }
        let (client, driver) = tokio_postgres::connect(url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(driver);
        Self::Postgres(client)
    }

    pub async fn run(&mut self, text: &str) {
        match self {
            Self::Postgres(client) => client.batch_execute(text).await.unwrap(),
            Self::Mysql(connection) => connection.query_drop(text).await.unwrap(),
        }
    }

    pub async fn number(&mut self, text: &str) -> i64 {
        match self {
            Self::Postgres(client) => {
                let answer = client.simple_query(text).await.unwrap();
                let mut rows = answer.iter().filter_map(|message| match message {
                    SimpleQueryMessage::Row(row) => row.get(0),
                    _ => None,
                });
                rows.next().unwrap().parse().unwrap()
            }
            Self::Mysql(connection) => connection.query_first(text).await.unwrap().unwrap(),
        }
    }
}

pub struct Bank {
    pub memory: Memory,
    /// The addresses of `a` and `b`.
    pub urls: Vec<String>,
    /// For each: the address of its server, and the statements that remove it.
    made: Vec<(String, String)>,
}

impl Bank {
    /// `a` is at the first PostgreSQL, and `b` at the last server in the variable. `None` if the
    /// test must be left out.
    pub async fn new(of_b: &str) -> Option<Self> {
        let servers = [servers(POSTGRES)?.remove(0), servers(of_b)?.pop()?];
        let memory = Memory::new();
        let cluster = memory.open().cluster().clone();
        let mut bank = Self { memory, urls: Vec::new(), made: Vec::new() };
        for (resource, server) in ["a", "b"].into_iter().zip(servers) {
            let name = format!("serial_{cluster}_{resource}");
            let (url, make, remove) = match server.starts_with("mysql") {
                true => (
                    format!("{}/{name}", server.rsplit_once('/')?.0),
                    format!("CREATE DATABASE {name}"),
                    format!("DROP DATABASE {name}"),
                ),
                false => (
                    format!("postgres://{name}@{}", server.split_once('@')?.1),
                    format!(
                        "CREATE USER {name}; CREATE SCHEMA AUTHORIZATION {name}; \
                         ALTER USER {name} SET search_path = {name}"
                    ),
                    format!("DROP SCHEMA {name} CASCADE; DROP USER {name}"),
                ),
            };
            Connection::to(&server).await.run(&make).await;
            Connection::to(&url).await.run(TABLE).await;
            bank.urls.push(url);
            bank.made.push((server, remove));
        }
        Some(bank)
    }

    /// A node that is ready. `more` are further settings, or other addresses.
    pub async fn open(&self, more: &[(&str, &str)]) -> Node {
        let urls = [("resources.a.url", &*self.urls[0]), ("resources.b.url", &*self.urls[1])];
        let urls = urls.iter().filter(|(key, _)| more.iter().all(|(other, _)| other != key));
        let flags = urls.chain(more).chain(&[("transaction.timeout_ms", "30000")]);
        let flags: Vec<_> = flags.map(|(key, value)| ((*key).into(), (*value).into())).collect();
        let config = Config::load(None, std::iter::empty(), &flags).unwrap();
        let node = Node::open(&config, Arc::new(self.memory.open())).await.unwrap();
        until(async || node.is_ready()).await;
        node
    }

    /// The sum of a query's number in both databases.
    pub async fn sum(&self, query: &str) -> i64 {
        let mut sum = 0;
        for url in &self.urls {
            sum += Connection::to(url).await.number(query).await;
        }
        sum
    }

    pub async fn run(&self, text: &str) {
        for url in &self.urls {
            Connection::to(url).await.run(text).await;
        }
    }

    pub async fn remove(self, node: Node) {
        super::all_ended(&node).await;
        node.close(std::time::Duration::ZERO).await;
        for (server, remove) in &self.made {
            Connection::to(server).await.run(remove).await;
        }
    }
}

fn servers(variable: &str) -> Option<Vec<String>> {
    Some(
        server_urls(variable)?
            .iter()
            .map(|url| url.replacen("mariadb://", "mysql://", 1))
            .collect(),
    )
}

/// A relay to a PostgreSQL that holds the commits of prepared branches.
pub fn with_held_commits(url: &str) -> Relay {
    let relay = Relay::to(url);
    hold_commits(&relay);
    relay
}

pub fn hold_commits(relay: &Relay) {
    relay.hold(|request| request.contains("COMMIT PREPARED"));
}
