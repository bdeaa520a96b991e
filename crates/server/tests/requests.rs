//! A node with an API over it, and a way to send it requests without a socket.

use axum::{
    Router,
    body::{Body, to_bytes},
    http::{HeaderMap, Request, StatusCode},
};
use handfast_log::LogError;
use handfast_node::{Config, Node};
use handfast_storage::Directory;
use serde_json::Value as Json;
use std::{
    io,
    net::Ipv4Addr,
    path::Path,
    sync::{
        Arc, Mutex, Once,
        atomic::{AtomicU16, Ordering},
    },
    time::Duration,
};
use tempfile::TempDir;
use tower::ServiceExt;
use tracing::subscriber::DefaultGuard;

use crate::{
    cluster::pair::{self, Pair},
    contract,
};

const NEEDS_FILES: &str = "this test needs a data directory: name it in xtask/src/test/cluster.rs";

/// A node of its own in a directory of its own. With `HANDFAST_TEST_STORAGE=postgres`, it is a
/// standby that forwards to an owner over PostgreSQL.
pub struct World {
    pub router: Router,
    pub config: Config,
    nodes: Nodes,
    dir: TempDir,
}

enum Nodes {
    Alone(Node),
    Cluster(Pair),
}

/// What came back.
pub struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Json,
}

impl Answer {
    /// The problem's code; the empty string if it is none.
    pub fn code(&self) -> &str {
        self.body["code"].as_str().unwrap_or_default()
    }

    /// For a transaction that is sent with `wait: none`, and may abort by itself. On a busy node,
    /// it can do so before the response.
    #[track_caller]
    pub fn assert_has_begun(&self) {
        let has_aborted = self.body["transaction"]["outcome"] == "aborted";
        assert!(self.status.is_success() || has_aborted, "{}", self.body);
    }
}

impl World {
    /// With two resources, `bank` (a database) and `shard`, that nobody answers for.
    pub fn new(flags: &[(&str, &str)]) -> Self {
        Self::over(TempDir::new().unwrap(), flags)
    }

    /// As [`World::new`], over the log that is in `data` of this directory.
    pub fn over(dir: TempDir, flags: &[(&str, &str)]) -> Self {
        let data = dir.path().join("data");
        let nowhere = nowhere();
        // What a test gives wins.
        let mut all = vec![
            ("data_dir".to_owned(), data.to_str().unwrap().to_owned()),
            ("resources.bank.url".into(), format!("postgres://u@{nowhere}/bank")),
            ("resources.shard.url".into(), format!("http://{nowhere}")),
        ];
        all.retain(|(own, _)| flags.iter().all(|(key, _)| key != own));
        all.extend(flags.iter().map(|(key, value)| ((*key).into(), (*value).into())));
        let config = Config::load(None, std::iter::empty(), &all).unwrap();
        if !pair::is_wanted() {
            return Self::start(dir, config);
        }
        assert!(!data.exists(), "{NEEDS_FILES}");
        all.retain(|(key, _)| key != "data_dir");
        let pair = Pair::new(all);
        Self { router: pair.router(), config, nodes: Nodes::Cluster(pair), dir }
    }

    /// The node on a directory.
    pub fn node(&self) -> &Node {
        match &self.nodes {
            Nodes::Alone(node) => node,
            Nodes::Cluster(_) => panic!("{NEEDS_FILES}"),
        }
    }

    /// The node once more, over its own log.
    pub async fn restart(self) -> Self {
        self.restart_with(|| {}).await
    }

    /// As [`World::restart`], and calls `meanwhile` while no node runs.
    pub async fn restart_with(mut self, meanwhile: impl FnOnce()) -> Self {
        let Nodes::Cluster(pair) = &mut self.nodes else {
            return self.restart_after(|_| meanwhile()).await;
        };
        pair.restart(meanwhile).await;
        self
    }

    /// As [`World::restart`], after something has been done to its data directory.
    pub async fn restart_after(self, change: impl FnOnce(&Path)) -> Self {
        self.node().close(Duration::ZERO).await;
        let Self { config, nodes: _stopped, dir, .. } = self;
        change(&config.data_dir);
        Self::start(dir, config)
    }

    /// As [`World::restart`], with other settings.
    pub async fn restart_as(self, flags: &[(&str, &str)]) -> Self {
        self.node().close(Duration::ZERO).await;
        let Self { nodes, dir, router, .. } = self;
        drop((nodes, router));
        Self::over(dir, flags)
    }

    fn start(dir: TempDir, config: Config) -> Self {
        let storage = Directory::open(&config.data_dir, config.cluster.clone()).unwrap();
        let node = Node::start(&config, Arc::new(storage), Vec::new(), log_failed).unwrap();
        let router = handfast_server::router(&node, &config).into();
        Self { router, config, nodes: Nodes::Alone(node), dir }
    }

    pub async fn send(&self, request: Request<Body>) -> Answer {
        send(&self.router, request).await
    }

    pub async fn get(&self, path: &str) -> Answer {
        self.send(Request::get(path).body(Body::empty()).unwrap()).await
    }

    pub async fn post(&self, path: &str, body: impl ToString) -> Answer {
        post(&self.router, path, body).await
    }
}

/// Removes the roll of a data directory, so that a part can be lost unnoticed, as it could before
/// there was one.
pub fn without_roll(data: &Path) -> &Path {
    std::fs::remove_dir_all(data.join("parts")).unwrap();
    data
}

/// A log may fail only when its test has ended, which takes the directory away.
pub fn log_failed(error: LogError) {
    assert!(matches!(error, LogError::Gone { .. }), "the log failed: {error}");
}

/// Sends JSON.
pub async fn post(router: &Router, path: &str, body: impl ToString) -> Answer {
    let body = body.to_string();
    let request = Request::post(path).header("content-type", "application/json");
    let answer = send(router, request.body(Body::from(body.clone())).unwrap()).await;
    if answer.status.is_success() {
        contract::check_request(path, &body);
    }
    answer
}

async fn send(router: &Router, request: Request<Body>) -> Answer {
    let (method, path) = (request.method().clone(), request.uri().to_string());
    let response = router.clone().oneshot(request).await.unwrap();
    let (parts, body) = response.into_parts();
    let bytes = to_bytes(body, 1 << 24).await.unwrap();
    let body = serde_json::from_slice(&bytes)
        .unwrap_or_else(|_| Json::String(String::from_utf8_lossy(&bytes).into()));
    contract::check_answer(&method, &path, parts.status, &body);
    Answer { status: parts.status, headers: parts.headers, body }
}

/// Log lines of this thread, as they are at the default level.
pub struct Lines {
    text: Text,
    _listening: DefaultGuard,
}

#[derive(Clone, Default)]
struct Text(Arc<Mutex<Vec<u8>>>);

impl io::Write for Text {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Lines {
    /// Listens until [`Lines::end`].
    pub fn begin() -> Self {
        // With a listener for the whole process no line's place is ever noted as one that nobody
        // wants, whatever tests beside this one begin and end.
        static ALL: Once = Once::new();
        ALL.call_once(|| {
            let nobody = tracing_subscriber::fmt().with_writer(io::sink).finish();
            tracing::subscriber::set_global_default(nobody).expect("the first");
        });
        let text = Text::default();
        let writer = text.clone();
        let log = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone());
        Self { text, _listening: tracing::subscriber::set_default(log.finish()) }
    }

    pub fn end(self) -> String {
        String::from_utf8(self.text.0.lock().unwrap().clone()).unwrap()
    }
}

/// An address of this machine where nobody listens. Each is a loopback address of its own: a port
/// alone may be given out twice, and then a test hears the calls of another.
pub fn nowhere() -> String {
    static GIVEN: AtomicU16 = AtomicU16::new(0);
    let [high, low] = GIVEN.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let process = u8::try_from(1 + std::process::id() % 254).unwrap();
    let socket = std::net::TcpListener::bind((Ipv4Addr::new(127, process, high, low), 0)).unwrap();
    socket.local_addr().unwrap().to_string()
}
