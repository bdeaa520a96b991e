//! An application's database with an outbox table. The node's user has only the documented rights.

use handfast_client::wire::outbox::{MYSQL_SCHEMA, POSTGRES_SCHEMA};
use serde_json::{Value as Json, json};

use crate::{
    deadlocks::Database, pauses::Pauses, requests::World, sagas::queues::hall, service::Service,
    services::AMPLE, sessions::application::Connection,
};

pub const SERVERS: [&str; 2] = ["HANDFAST_TEST_POSTGRES", "HANDFAST_TEST_MYSQL"];

pub struct Shop {
    /// The name of its schema or database, and of the node's user.
    pub name: String,
    /// Its address as a resource.
    pub url: String,
    server: Database,
    connection: Connection,
}

/// The row that starts a booking.
pub fn start(gid: &str, seat: &str) -> Json {
    json!({ "start": "booking", "gid": gid, "input": { "seat": seat, "customer": gid } })
}

impl Shop {
    /// None if there is no such server.
    pub async fn new(variable: &str) -> Option<Self> {
        let server_url =
            handfast_testkit::server_url(variable)?.replacen("mariadb://", "mysql://", 1);
        let name = format!("shop_{}", &uuid::Uuid::now_v7().simple().to_string()[12..]);
        let (scheme, place) = server_url.split_once("://").unwrap();
        let place = place.rsplit('@').next().unwrap();
        let is_postgres = scheme.starts_with("postgres");
        let (url, creation, schema, user) = match is_postgres {
            true => (
                format!("{scheme}://{name}:secret@{place}?schema={name}"),
                format!(
                    "CREATE USER {name} PASSWORD 'secret'; CREATE SCHEMA {name}; \
                     GRANT USAGE ON SCHEMA {name} TO {name}; SET search_path = {name}"
                ),
                POSTGRES_SCHEMA,
                name.clone(),
            ),
            false => (
                format!("{scheme}://{name}:secret@{}/{name}", place.split('/').next().unwrap()),
                format!(
                    "CREATE USER {name}@'127.0.0.1' IDENTIFIED BY 'secret'; \
                     CREATE DATABASE {name}; USE {name}"
                ),
                MYSQL_SCHEMA,
                format!("{name}@'127.0.0.1'"),
            ),
        };
        let connection = Connection::to(&server_url).await;
        let server = Database { url: server_url, table: format!("{name}.handfast_outbox") };
        let mut shop = Self { name, url, server, connection };
        let grants = format!(
            "GRANT SELECT, DELETE ON handfast_outbox TO {user}; \
             GRANT SELECT, INSERT ON handfast_outbox_owner TO {user}; \
             GRANT SELECT, INSERT, UPDATE, DELETE ON handfast_outbox_taken TO {user}"
        );
        for statement in [&*creation, schema, &grants].into_iter().flat_map(|all| all.split(';')) {
            if !statement.trim().is_empty() {
                shop.run(statement).await;
            }
        }
        Some(shop)
    }

    pub fn is_postgres(&self) -> bool {
        self.url.starts_with("postgres")
    }

    pub fn flags(&self) -> [(&str, &str); 2] {
        [("resources.shop.url", &self.url), ("resources.shop.outbox", "true")]
    }

    /// A node that drains the table, and has the booking.
    pub async fn node(&self, more: &[(&str, &str)]) -> (World, Service) {
        hall(&[&self.flags()[..], more].concat()).await
    }

    /// Another connection of the application.
    pub async fn application(&self) -> Connection {
        let mut connection = Connection::to(&self.server.url).await;
        let choose = if self.is_postgres() { "SET search_path =" } else { "USE" };
        connection.send(&[format!("{choose} {}", self.name)]).await.unwrap();
        connection
    }

    pub async fn run(&mut self, statement: &str) {
        self.connection.send(&[statement.into()]).await.unwrap();
    }

    pub fn insertion(&self, request: &Json) -> String {
        self.insertion_of_texts([request.to_string()])
    }

    pub fn insertion_of_texts(&self, texts: impl IntoIterator<Item = String>) -> String {
        let backslash = if self.is_postgres() { "\\" } else { "\\\\" };
        let value =
            |text: String| format!("('{}')", text.replace('\\', backslash).replace('\'', "''"));
        let values = Vec::from_iter(texts.into_iter().map(value)).join(", ");
        format!("INSERT INTO handfast_outbox (request) VALUES {values}")
    }

    pub async fn insert(&mut self, requests: &[Json]) {
        self.run(&self.insertion_of_texts(requests.iter().map(Json::to_string))).await;
    }

    /// As [`Shop::insert`], for a row that was written so many seconds ago.
    pub async fn insert_aged(&mut self, request: &Json, seconds: u32) {
        let now = if self.is_postgres() { "now()" } else { "UTC_TIMESTAMP(3)" };
        self.run(&format!(
            "INSERT INTO handfast_outbox (written_at, request) \
             VALUES ({now} - INTERVAL '{seconds}' SECOND, '{request}')"
        ))
        .await;
    }

    /// Takes away the node's right to read the table, or gives it back.
    pub async fn set_readable(&mut self, is_readable: bool) {
        let (verb, to) = if is_readable { ("GRANT", "TO") } else { ("REVOKE", "FROM") };
        let host = if self.is_postgres() { "" } else { "@'127.0.0.1'" };
        self.run(&format!("{verb} SELECT ON handfast_outbox {to} {}{host}", self.name)).await;
    }

    /// Empties the table, whose next row gets the number 1.
    pub async fn restart_numbers(&mut self) {
        let option = if self.is_postgres() { "RESTART IDENTITY" } else { "" };
        self.run(&format!("TRUNCATE handfast_outbox {option}")).await;
    }

    /// The number of committed rows.
    pub async fn rows(&self) -> i32 {
        let count = if self.is_postgres() { "count(*)::int" } else { "count(*)" };
        self.server.run(&format!("SELECT {count} FROM {}", self.server.table)).await.unwrap()
    }

    /// The number of pages of copies that contain this text.
    pub async fn copies_with(&self, text: &str) -> i32 {
        let count = if self.is_postgres() { "count(*)::int" } else { "count(*)" };
        let table = format!("{}_taken", self.server.table);
        let query = format!("SELECT {count} FROM {table} WHERE position('{text}' IN requests) > 0");
        self.server.run(&query).await.unwrap()
    }

    pub async fn has_left(&self, rows: i32) {
        let pauses = Pauses::start();
        let looks = async {
            while self.rows().await != rows {
                pauses.wait().await;
            }
        };
        assert!(tokio::time::timeout(AMPLE, looks).await.is_ok(), "{} rows", self.rows().await);
    }

    pub async fn is_drained(&self) {
        self.has_left(0).await;
    }
}
