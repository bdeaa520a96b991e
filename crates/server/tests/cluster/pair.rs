//! An owner and a standby over PostgreSQL, or three spread nodes, in place of the node of a
//! [`World`].
//!
//! [`World`]: crate::requests::World

use std::{
    net::SocketAddr,
    sync::{LazyLock, mpsc},
    time::{Duration, Instant},
};

use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{HeaderValue, Method, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use futures_util::future::join_all;
use hyper_util::rt::TokioIo;
use serde_json::Value as Json;
use tokio::{
    net::TcpStream,
    runtime::Runtime,
    sync::{self, watch},
    time::sleep,
};

use super::nodes::{AMPLE, Member, Store};

/// The nodes do not run on a test's own runtime, so that they can be stopped when it ends.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());
/// How long a test waits for its nodes to stop. They may wait for a shard on the test's own thread,
/// and then finish in the background.
const STOP_WITHIN: Duration = Duration::from_millis(500);
/// Each request for the status costs four queries, and a call to every other node.
const STATUS_EVERY: Duration = Duration::from_millis(125);
/// Each node answers these about itself, and the tests mean the owner.
const NOT_FORWARDED: [&str; 2] = ["/metrics", "/readyz"];
/// The SHA-256 of the token `pair`, with which nodes that have tokens are asked for their role.
const TOKEN_HASH: &str = "47d8bd46877831ccd61c1cfac962cd4143bc818c7d5fd0989de4f061ce60351e";

/// Whether the tests are asked to run over PostgreSQL.
pub fn is_wanted() -> bool {
    match std::env::var("HANDFAST_TEST_STORAGE").as_deref() {
        Ok("postgres" | "spread") => true,
        Ok("directory") | Err(_) => false,
        Ok(other) => {
            panic!("HANDFAST_TEST_STORAGE is `directory`, `postgres` or `spread`, not `{other}`")
        }
    }
}

/// Whether they are asked to run over three nodes that each have a share.
pub fn is_spread() -> bool {
    std::env::var("HANDFAST_TEST_STORAGE").is_ok_and(|storage| storage == "spread")
}

/// Nodes over a schema of their own. They start in the background, and requests wait for them.
pub struct Pair {
    orders: Option<sync::mpsc::UnboundedSender<()>>,
    ports: watch::Receiver<Option<Ports>>,
    ended: sync::Mutex<mpsc::Receiver<()>>,
}

/// That of the owner, and then those of the standbys.
type Ports = Vec<SocketAddr>;

impl Pair {
    pub fn new(flags: Vec<(String, String)>) -> Self {
        let store = Store::pooled().expect("HANDFAST_TEST_STORAGE needs a server");
        let (orders, mut ordered) = sync::mpsc::unbounded_channel();
        let ((tell, ports), (end, ended)) = (watch::channel(None), mpsc::channel());
        RUNTIME.spawn(async move {
            let key = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&key, "0123456789abcdef".repeat(4)).unwrap();
            let flags = with_own(&flags, key.path().to_str().unwrap());
            if is_spread() {
                store.spread(&flags).await;
            }
            loop {
                let members = start(&store, &flags).await;
                tell.send_replace(Some(members.iter().map(Member::address).collect()));
                ordered.recv().await;
                stop(members).await;
                tell.send_replace(None);
                if ordered.recv().await.is_none() {
                    break;
                }
            }
            drop((store, end));
        });
        Self { orders: Some(orders), ports, ended: ended.into() }
    }

    /// Stops the nodes, calls `meanwhile`, and starts new ones, which take the store over.
    pub async fn restart(&mut self, meanwhile: impl FnOnce()) {
        let orders = self.orders.as_ref().unwrap();
        self.ports.wait_for(Option::is_some).await.expect("the nodes start");
        orders.send(()).unwrap();
        self.ports.wait_for(Option::is_none).await.expect("the nodes stop");
        meanwhile();
        orders.send(()).unwrap();
    }

    /// Sends each request to a standby.
    pub fn router(&self) -> Router {
        let ports = self.ports.clone();
        Router::new().fallback(async move |request: Request| {
            let ports = ports.clone().wait_for(Option::is_some).await.map(|ports| ports.clone());
            let (ports, path) = (ports.expect("the nodes start").unwrap(), request.uri().path());
            if path == "/metrics" && is_spread() {
                return metrics_of_all(&ports, request).await;
            }
            let to = ports[usize::from(!NOT_FORWARDED.contains(&path))];
            send(to, request).await.unwrap_or_else(|error| {
                (StatusCode::BAD_GATEWAY, error.to_string()).into_response()
            })
        })
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        self.orders = None;
        let _ = self.ended.get_mut().recv_timeout(STOP_WITHIN);
    }
}

/// The settings of a test, after those that its nodes need.
fn with_own<'a>(given: &'a [(String, String)], key_file: &'a str) -> Vec<(&'a str, &'a str)> {
    let mut flags = vec![
        ("store.subjects_key_file", key_file),
        // As on a directory, a stop gives no time to what is running.
        ("stop_grace_ms", "0"),
        // A request that gets `not_ready` is repeated for about as long.
        ("store.takeover_after_ms", "10000"),
    ];
    if given.iter().any(|(key, _)| key.starts_with("auth.tokens.")) {
        flags.extend([("auth.tokens.pair.role", "read"), ("auth.tokens.pair.sha256", TOKEN_HASH)]);
    }
    flags.extend(given.iter().map(|(key, value)| (&**key, &**value)));
    flags
}

async fn start(store: &Store, flags: &[(&str, &str)]) -> Vec<Member> {
    let has_tokens = flags.iter().any(|(_, value)| *value == TOKEN_HASH);
    let mut members = vec![store.start("a", flags).await];
    until(&members[0], has_tokens, |status| status["role"] == "owner").await;
    members.push(store.start("b", flags).await);
    if is_spread() {
        members.push(store.start("c", flags).await);
        until(&members[0], has_tokens, |status| is_even(status, 3)).await;
    }
    members
}

/// Whether so many nodes have equal shares of all blocks.
pub fn is_even(status: &Json, count: u64) -> bool {
    let nodes = status["nodes"].as_array().into_iter().flatten();
    let blocks = nodes.filter_map(|node| node["share"]["blocks"].as_u64());
    let even = blocks.filter(|blocks| (256 / count..=256_u64.div_ceil(count)).contains(blocks));
    status["free_blocks"] == 0 && even.count() as u64 == count
}

async fn until(member: &Member, has_tokens: bool, is_wanted: impl Fn(&Json) -> bool) {
    let began = Instant::now();
    let headers = Vec::from_iter(has_tokens.then_some(("authorization", "Bearer pair")));
    loop {
        sleep(STATUS_EVERY).await;
        let status = member.send(Method::GET, "/v1/cluster", &headers, Json::Null).await;
        if is_wanted(&status.body) {
            return;
        }
        assert!(began.elapsed() < AMPLE, "{status:?}");
    }
}

async fn stop(members: Vec<Member>) {
    if is_spread() {
        // At once, or their transactions would go on at the last one.
        join_all(members.into_iter().map(Member::stop)).await;
        return;
    }
    // The standby first, or it would take over.
    for member in members.into_iter().rev() {
        member.stop().await;
    }
}

/// The metrics of all nodes, as if they were one.
async fn metrics_of_all(ports: &[SocketAddr], request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let (mut lines, mut head) = (Vec::<(String, Option<f64>)>::new(), None);
    for port in ports {
        let answer = send(*port, Request::from_parts(parts.clone(), Body::empty())).await.unwrap();
        if answer.status() != StatusCode::OK {
            return answer;
        }
        let (parts, body) = answer.into_parts();
        head.get_or_insert(parts);
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        add_samples(&mut lines, std::str::from_utf8(&body).unwrap());
    }
    let text = lines.iter().map(|(line, value)| match value {
        Some(value) => format!("{line} {value}\n"),
        None => format!("{line}\n"),
    });
    let mut head = head.unwrap();
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, text.collect::<String>().into())
}

/// A new line goes after the one that it follows in `text`.
fn add_samples(lines: &mut Vec<(String, Option<f64>)>, text: &str) {
    let mut next = 0;
    for line in text.lines() {
        let sample = line.rsplit_once(' ').filter(|_| !line.starts_with('#'));
        let (name, value) = sample.map_or((line, None), |(name, it)| (name, it.parse().ok()));
        match lines.iter().position(|(known, _)| known == name) {
            Some(at) => {
                let is_state = ["_up", "_info", "_age_"].iter().any(|part| name.contains(part));
                let join = |(a, b): (f64, f64)| if is_state { a.max(b) } else { a + b };
                (lines[at].1, next) = (lines[at].1.zip(value).map(join), at + 1);
            }
            None => {
                lines.insert(next, (name.into(), value));
                next += 1;
            }
        }
    }
}

/// On a connection of its own, so that a test that drops the answer hangs up.
async fn send(
    to: SocketAddr,
    mut request: Request,
) -> Result<Response, Box<dyn std::error::Error + Send + Sync>> {
    let stream = TcpStream::connect(to).await?;
    stream.set_nodelay(true)?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    RUNTIME.spawn(connection);
    request.headers_mut().entry(header::HOST).or_insert(HeaderValue::try_from(to.to_string())?);
    Ok(sender.send_request(request).await?.map(Body::new))
}
