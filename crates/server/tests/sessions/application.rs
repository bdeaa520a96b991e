//! An application that has only a driver and HTTP, and the node and databases that it uses.

use handfast_client::wire::Session;
use mysql_async::prelude::Queryable;
use serde_json::{Value as Json, json};

use crate::{
    deadlocks::Database,
    requests::{Answer, World},
    services::ends,
};

/// A variable, and which of its servers.
pub type Server = (&'static str, usize);

pub const POSTGRES: Server = ("HANDFAST_TEST_POSTGRES", 0);
pub const OTHER_POSTGRES: Server = ("HANDFAST_TEST_POSTGRES", 1);
pub const MYSQL: Server = ("HANDFAST_TEST_MYSQL", 0);

pub enum Connection {
    Postgres(tokio_postgres::Client),
    Mysql(mysql_async::Conn),
}

impl Connection {
    pub async fn to(url: &str) -> Self {
        if !url.starts_with("postgres") {
            return Self::Mysql(mysql_async::Conn::from_url(url).await.unwrap());
        }
        let (client, driver) = tokio_postgres::connect(url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(driver);
        Self::Postgres(client)
    }

    pub async fn send(&mut self, texts: &[String]) -> Result<(), String> {
        for text in texts {
            let sent = match self {
                Self::Postgres(client) => {
                    client.batch_execute(text).await.map_err(|error| format!("{error:?}"))
                }
                Self::Mysql(conn) => conn.query_drop(text).await.map_err(|error| error.to_string()),
            };
            sent.map_err(|why| format!("{text}: {why}"))?;
        }
        Ok(())
    }

    pub async fn close(self) {
        if let Self::Mysql(conn) = self {
            conn.disconnect().await.unwrap();
        }
    }
}

/// A connection in which a session branch has begun.
pub struct Application {
    connection: Connection,
    session: Session,
    table: String,
}

impl Application {
    pub async fn begin(database: &Database, session: Session) -> Result<Self, String> {
        let mut connection = Connection::to(&database.url).await;
        connection.send(&session.begin).await?;
        Ok(Self { connection, session, table: database.table.clone() })
    }

    /// Adds 1 to a row.
    pub async fn add(&mut self, id: i32) -> Result<(), String> {
        let text = format!("UPDATE {} SET n = n + 1 WHERE id = {id}", self.table);
        self.connection.send(&[text]).await
    }

    pub async fn try_prepare(mut self) -> Result<(), String> {
        self.connection.send(&self.session.prepare).await?;
        self.connection.close().await;
        Ok(())
    }

    pub async fn send(&mut self, texts: &[String]) -> Result<(), String> {
        self.connection.send(texts).await
    }

    pub async fn prepare_and_keep(&mut self) {
        self.connection.send(&self.session.prepare).await.unwrap();
    }

    pub async fn commit(&mut self) -> Result<(), String> {
        self.connection.send(&self.session.commit).await
    }

    pub async fn roll_back(mut self) {
        self.connection.send(&self.session.rollback).await.unwrap();
    }

    pub async fn prepare(self) {
        self.try_prepare().await.unwrap();
    }
}

/// A node over databases, which it calls `d0`, `d1` and so on.
pub struct Site {
    pub world: World,
    pub databases: Vec<Database>,
}

impl Site {
    /// None if a server is missing.
    pub async fn new(servers: &[Server], more: &[(&str, &str)]) -> Option<Self> {
        let mut databases = Vec::new();
        for (variable, number) in servers {
            databases.push(Database::new(variable, *number).await?);
        }
        let keys = ["resources.d0.url", "resources.d1.url"];
        let urls = keys.into_iter().zip(databases.iter().map(|database| &*database.url));
        let flags: Vec<_> = urls.chain(more.iter().copied()).collect();
        Some(Self { world: World::new(&flags), databases })
    }

    pub async fn open(&self, gid: &str) {
        let body = json!({ "gid": gid, "open": true, "timeout_ms": 60_000 });
        let begun = self.world.post("/v1/transactions", body).await;
        assert_eq!(begun.status, 202, "{}", begun.body);
    }

    pub async fn add(&self, gid: &str, branch: Json) -> Answer {
        self.world.post(&format!("/v1/transactions/{gid}/branches"), branch).await
    }

    pub async fn tell(&self, gid: &str, verb: &str) -> Answer {
        self.world.post(&format!("/v1/transactions/{gid}:{verb}"), "").await
    }

    pub async fn session(&self, gid: &str, name: &str, at: usize) -> Session {
        let branch = json!({ "name": name, "resource": format!("d{at}"), "kind": "session" });
        let added = self.add(gid, branch).await;
        assert_eq!(added.status, 200, "{}", added.body);
        serde_json::from_value(added.body).unwrap()
    }

    pub async fn begin(&self, gid: &str, name: &str, at: usize) -> Application {
        Application::begin(&self.databases[at], self.session(gid, name, at).await).await.unwrap()
    }

    /// Adds 1 to the first row of a database, in the session branch `s0` or `s1`.
    pub async fn work(&self, gid: &str, at: usize) -> Application {
        let mut application = self.begin(gid, &format!("s{at}"), at).await;
        application.add(1).await.unwrap();
        application
    }

    /// A whole transaction with a session at each database.
    pub async fn commits(&self, gid: &str) {
        self.open(gid).await;
        for at in 0..self.databases.len() {
            self.work(gid, at).await.prepare().await;
        }
        let answer = self.tell(gid, "commit").await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        ends(&self.world, gid, "committed").await;
    }

    /// The first row of each database.
    pub async fn rows(&self) -> Vec<i32> {
        futures_util::future::join_all(self.databases.iter().map(Database::holds)).await
    }
}
