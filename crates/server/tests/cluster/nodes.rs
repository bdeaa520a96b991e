//! Nodes in this process over a schema of their own.

use std::{net::SocketAddr, time::Duration};

use axum::http::{HeaderMap, HeaderName, Method};
use handfast_node::{config::ClusterConfig, config::Config};
use handfast_participants::{
    http::{CallSettings, Caller},
    tls,
};
use handfast_server::{
    cluster::{ClusterError, serve_on, store_settings},
    http::listen::Listener,
};
use serde_json::Value as Json;
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};

use crate::pauses::Pauses;

pub const AMPLE: Duration = Duration::from_secs(60);

/// A schema in the shared PostgreSQL. It is removed when this is dropped.
pub struct Store {
    pub url: String,
    pub schema: String,
}

/// A running node, and a caller that repeats nothing.
pub struct Member {
    pub url: String,
    caller: Caller,
    stop: Option<oneshot::Sender<()>>,
    served: JoinHandle<Result<(), ClusterError>>,
}

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Json,
}

impl Answer {
    pub fn said(&self) -> (u16, &str) {
        (self.status, self.body["code"].as_str().unwrap_or_default())
    }
}

impl Store {
    pub fn new() -> Option<Self> {
        let url = handfast_testkit::server_url("HANDFAST_TEST_POSTGRES")?;
        let schema = format!("nodes_{}", uuid::Uuid::now_v7().simple());
        Some(Self { url, schema })
    }

    /// The same behind the shared pooler, if there is one, which makes the nodes start sooner.
    pub fn pooled() -> Option<Self> {
        let mut store = Self::new()?;
        if let Ok(pooler) = std::env::var("HANDFAST_TEST_POOLER") {
            store.url = pooler;
        }
        Some(store)
    }

    fn config(&self, name: &str, flags: &[(&str, &str)]) -> (Config, ClusterConfig) {
        let usual = [
            ("store.url", &*self.url),
            ("store.schema", &self.schema),
            ("store.durability", "single"),
            // No owner is deposed because the machine is busy.
            ("store.takeover_after_ms", "60000"),
            ("listen", "127.0.0.1:0"),
            ("node_name", name),
        ];
        let flags = usual.iter().chain(flags).map(|(key, value)| ((*key).into(), (*value).into()));
        let loaded = Config::load_with_store(None, std::iter::empty(), &Vec::from_iter(flags));
        let (config, cluster) = loaded.unwrap();
        (config, cluster.unwrap())
    }

    /// Makes the store a spread one, before any node runs.
    pub async fn spread(&self, flags: &[(&str, &str)]) {
        let settings = store_settings(&self.config("none", flags).1.store);
        let spread = move || handfast_postgres::Store::connect(settings)?.spread();
        tokio::task::spawn_blocking(spread).await.unwrap().unwrap();
    }

    /// Starts a node, and does not wait for it.
    pub async fn start(&self, name: &str, flags: &[(&str, &str)]) -> Member {
        let (config, cluster) = self.config(name, flags);
        let listener = Listener::bind(&config).await.unwrap();
        let url = format!("{}://{}", listener.scheme(), listener.address());
        let tls = tls::trusting(config.tls.as_ref().map(|files| &*files.cert)).unwrap();
        let (connections_max, connect_timeout) = (64, AMPLE);
        let settings =
            CallSettings { url: &url, token: None, tls, connections_max, connect_timeout };
        let caller = Caller::new(settings).unwrap();
        let (stop, stopping) = oneshot::channel();
        let served = serve_on(listener, config, cluster, async { drop(stopping.await) });
        Member { url, caller, stop: Some(stop), served: tokio::spawn(served) }
    }

    /// Starts a node, and waits until it is ready. The first one is the owner.
    pub async fn node(&self, name: &str, flags: &[(&str, &str)]) -> Member {
        let member = self.start(name, flags).await;
        member.shows("/readyz", |answer| answer.status == 200).await;
        member
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // The nodes of a failed test still run, and would wait for their tables for ever.
        if std::thread::panicking() {
            return;
        }
        let remove = async {
            let (client, connection) =
                tokio_postgres::connect(&self.url, tokio_postgres::NoTls).await.ok()?;
            tokio::spawn(connection);
            let sql = format!("SET LOCAL lock_timeout = '5s'; DROP SCHEMA {} CASCADE", self.schema);
            client.batch_execute(&sql).await.ok()
        };
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(remove));
    }
}

impl Member {
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, &str)],
        body: Json,
    ) -> Answer {
        let header = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), value.parse().unwrap())
        };
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let request = self.caller.request(method, path, headers.iter().map(header).collect(), body);
        let answer = self.caller.send(request.unwrap(), 8 << 20, AMPLE).await.unwrap();
        let text = || String::from_utf8_lossy(&answer.body).into();
        let body = serde_json::from_slice(&answer.body).unwrap_or_else(|_| text());
        Answer { status: answer.status.as_u16(), headers: answer.headers, body }
    }

    pub async fn get(&self, path: &str) -> Answer {
        self.send(Method::GET, path, &[], Json::Null).await
    }

    pub async fn post(&self, path: &str, body: Json) -> Answer {
        self.send(Method::POST, path, &[], body).await
    }

    /// Asks until the answer is as wanted.
    pub async fn shows(&self, path: &str, is_wanted: impl Fn(&Answer) -> bool) -> Answer {
        let began = std::time::Instant::now();
        let pauses = Pauses::start();
        loop {
            let answer = self.get(path).await;
            if is_wanted(&answer) {
                return answer;
            }
            assert!(began.elapsed() < AMPLE, "{path}: {answer:?}");
            pauses.wait().await;
        }
    }

    /// Waits until so many requests wait for a lock.
    pub async fn has_waiters(&self, lock: &str, count: u64) {
        let waiters = |answer: &Answer| answer.body["waiting"].as_u64().unwrap_or(0);
        let is_wanted = |answer: &Answer| answer.status == 200 && waiters(answer) == count;
        self.shows(&format!("/v1/locks/{lock}"), is_wanted).await;
    }

    pub fn address(&self) -> SocketAddr {
        self.url.split_once("://").unwrap().1.parse().unwrap()
    }

    /// Dropping it does what SIGTERM does.
    pub fn signal(&mut self) -> oneshot::Sender<()> {
        self.stop.take().unwrap()
    }

    /// Waits until the node ends by itself.
    pub async fn ended(&mut self) -> Result<(), ClusterError> {
        timeout(AMPLE, &mut self.served).await.unwrap().unwrap()
    }

    pub async fn stop(mut self) {
        self.stop = None;
        self.ended().await.unwrap();
    }
}
