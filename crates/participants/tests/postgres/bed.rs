//! A table on a real server.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use handfast_core::{
    id::{BranchId, Cluster},
    work::{Param, Statement},
};
use handfast_participants::{Participant, Pending, Settings, TlsMode};
use tokio::sync::{Mutex, MutexGuard};
use tokio_postgres::{Client, NoTls};

use crate::conformance::{Bed, KEYS, START};

/// For how long the manual lets an adapter believe that a database takes writes.
pub const ROLE_LASTS: Duration = Duration::from_millis(100);

/// A table of its own, with a connection of its own to look past the adapter.
pub struct Postgres {
    pub url: String,
    pub name: String,
    pub client: Client,
    /// Whether adapters log in as a user of the bed, and not as the superuser.
    has_user: bool,
}

/// A bed on the first server; `None` if there is none.
pub async fn bed(case: &str) -> Option<Postgres> {
    Some(Postgres::new(servers(case)?[0].clone()).await)
}

/// As [`bed`], but its adapters have only the rights that the manual lists.
pub async fn documented(case: &str) -> Option<Postgres> {
    Some(bed(case).await?.with_user().await)
}

/// A bed on the second server, which only destructive tests use, one at a time: see [`alone`].
pub async fn second(case: &str) -> Option<Postgres> {
    Some(Postgres::new(servers(case)?[1].clone()).await)
}

/// Keeps destructive tests from each other.
pub async fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::const_new(());
    ALONE.lock().await
}

fn servers(case: &str) -> Option<Vec<String>> {
    let Ok(urls) = std::env::var("HANDFAST_TEST_POSTGRES") else {
        return handfast_testkit::skip(&format!(
            "HANDFAST_TEST_POSTGRES names no server for {case}"
        ));
    };
    let urls: Vec<String> = urls.split(',').map(str::to_owned).collect();
    assert_eq!(urls.len(), 2, "HANDFAST_TEST_POSTGRES must name two servers");
    Some(urls)
}

impl Postgres {
    pub async fn new(url: String) -> Self {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let name = format!("b{}-{}", std::process::id(), NUMBER.fetch_add(1, Relaxed));
        let client = connect(&url).await;
        let table = table(&name);
        let (first, last) = (KEYS.start(), KEYS.end());
        let make = format!(
            "CREATE TABLE {table} (id bigint PRIMARY KEY, v bigint NOT NULL CHECK (v >= 0)); \
             INSERT INTO {table} SELECT id, {START} FROM generate_series({first}, {last}) AS id"
        );
        client.batch_execute(&make).await.unwrap();
        Self { url, name, client, has_user: false }
    }

    /// Makes a user with the name of the table, and a marker table for it.
    pub async fn with_user(self) -> Self {
        let name = self.table();
        let make = format!(
            "CREATE USER {name}; GRANT SELECT, INSERT, UPDATE, DELETE ON {name} TO {name}; \
             CREATE TABLE {name}_marks (branch text PRIMARY KEY, gid text NOT NULL, \
             at timestamptz NOT NULL DEFAULT now()); \
             GRANT SELECT, INSERT, DELETE ON {name}_marks TO {name}"
        );
        self.client.batch_execute(&make).await.unwrap();
        Self { has_user: true, ..self }
    }

    pub fn table(&self) -> String {
        table(&self.name)
    }

    pub fn settings(&self) -> Settings {
        let (url, marker_table) = match self.has_user {
            true => (self.url_for(&self.table(), None), format!("{}_marks", self.table())),
            false => (self.url.clone(), "handfast_marker".into()),
        };
        Settings {
            name: "test".into(),
            url,
            secret: None,
            ca_file: None,
            tls: TlsMode::Off,
            connections_max: 4,
            connect_timeout: Duration::from_secs(5),
            statement_timeout: Duration::from_secs(30),
            lock_timeout: Duration::from_secs(20),
            marker_table,
            service: Default::default(),
            cluster: self.cluster(),
            start: Default::default(),
        }
    }

    pub fn open(&self, adjust: impl FnOnce(&mut Settings)) -> Arc<dyn Participant> {
        let mut settings = self.settings();
        adjust(&mut settings);
        handfast_participants::open(settings).unwrap()
    }

    /// The address of the same server with another user and database.
    pub fn url_for(&self, user: &str, database: Option<&str>) -> String {
        let (scheme, rest) = self.url.split_once("://").unwrap();
        let (_, place) = rest.rsplit_once('@').unwrap();
        let (host, same) = place.split_once('/').unwrap();
        format!("{scheme}://{user}@{host}/{}", database.unwrap_or(same))
    }

    fn statement(&self, text: String, params: &[i64]) -> Statement {
        let params = params.iter().map(|number| Param::Int(*number)).collect();
        Statement { text, params, ..Statement::default() }
    }
}

fn table(name: &str) -> String {
    name.replace('-', "_")
}

/// A connection past the adapter.
pub async fn connect(url: &str) -> Client {
    let (client, driver) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(driver);
    client
}

impl Bed for Postgres {
    fn participant(&self, connections_max: usize) -> Arc<dyn Participant> {
        self.open(|settings| settings.connections_max = connections_max)
    }

    fn cluster(&self) -> Cluster {
        Cluster::new(&self.name).unwrap()
    }

    fn add(&self, key: i64, by: i64) -> Statement {
        let text = format!("UPDATE {} SET v = v + $2 WHERE id = $1", self.table());
        self.statement(text, &[key, by])
    }

    fn read(&self, key: i64) -> Statement {
        let text = format!("SELECT v FROM {} WHERE id = $1", self.table());
        Statement { returns: true, ..self.statement(text, &[key]) }
    }

    fn insert(&self, key: i64, value: i64) -> Statement {
        self.statement(format!("INSERT INTO {} VALUES ($1, $2)", self.table()), &[key, value])
    }

    fn sleep(&self, seconds: f64) -> Statement {
        self.statement(format!("SELECT pg_sleep({seconds})"), &[])
    }

    fn value(&self, key: i64) -> Pending<'_, Option<i64>> {
        Box::pin(async move {
            let text = format!("SELECT v FROM {} WHERE id = $1", self.table());
            self.client.query_opt(&text, &[&key]).await.unwrap().map(|row| row.get(0))
        })
    }

    fn blocked(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            const WAITING: &str = "SELECT count(*) FROM pg_stat_activity \
                WHERE wait_event_type = 'Lock' AND starts_with(application_name, $1)";
            let ours = format!("hf1_{}_", self.name);
            while self.client.query_one_scalar::<i64, _>(WAITING, &[&ours]).await.unwrap() == 0 {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        })
    }

    fn finish(&self, branch: BranchId, commit: bool) -> Pending<'_, ()> {
        Box::pin(async move {
            let verb = if commit { "COMMIT" } else { "ROLLBACK" };
            self.client.batch_execute(&format!("{verb} PREPARED '{branch}'")).await.unwrap();
        })
    }

    fn prepare_foreign(&self, name: String) -> Pending<'_, ()> {
        Box::pin(async move {
            let text = format!(
                "BEGIN; INSERT INTO {} VALUES (-1 - (random() * 1e15)::bigint, 0); \
                 PREPARE TRANSACTION '{name}'",
                self.table()
            );
            self.client.batch_execute(&text).await.unwrap();
        })
    }

    fn abort_foreign(&self, name: String) -> Pending<'_, ()> {
        Box::pin(async move {
            self.client.batch_execute(&format!("ROLLBACK PREPARED '{name}'")).await.unwrap();
        })
    }

    fn kill(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            const KILL: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
                WHERE application_name = $1 OR starts_with(application_name, $2)";
            let (idle, busy) = (format!("handfast {}", self.name), format!("hf1_{}_", self.name));
            self.client.execute(KILL, &[&idle, &busy]).await.unwrap();
        })
    }
}
