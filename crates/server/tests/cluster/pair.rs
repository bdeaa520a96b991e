//! An owner and a standby over PostgreSQL, in place of the node of a [`World`].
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
/// Each node answers these about itself, and the tests mean the owner.
const NOT_FORWARDED: [&str; 2] = ["/metrics", "/readyz"];
/// The SHA-256 of the token `pair`, with which nodes that have tokens are asked for their role.
const TOKEN_HASH: &str = "47d8bd46877831ccd61c1cfac962cd4143bc818c7d5fd0989de4f061ce60351e";

/// Whether the tests are asked to run over PostgreSQL.
pub fn is_wanted() -> bool {
    match std::env::var("HANDFAST_TEST_STORAGE").as_deref() {
        Ok("postgres") => true,
        Ok("directory") | Err(_) => false,
        Ok(other) => panic!("HANDFAST_TEST_STORAGE is `directory` or `postgres`, not `{other}`"),
    }
}

/// Two nodes over a schema of their own. They start in the background, and requests wait for them.
pub struct Pair {
    orders: Option<sync::mpsc::UnboundedSender<()>>,
    ports: watch::Receiver<Option<Ports>>,
    ended: sync::Mutex<mpsc::Receiver<()>>,
}

#[derive(Clone, Copy)]
struct Ports {
    owner: SocketAddr,
    standby: SocketAddr,
}

impl Pair {
    pub fn new(flags: Vec<(String, String)>) -> Self {
        let store = Store::new().expect("HANDFAST_TEST_STORAGE=postgres needs a server");
        let (orders, mut ordered) = sync::mpsc::unbounded_channel();
        let ((tell, ports), (end, ended)) = (watch::channel(None), mpsc::channel());
        RUNTIME.spawn(async move {
            let key = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&key, "0123456789abcdef".repeat(4)).unwrap();
            let flags = with_own(&flags, key.path().to_str().unwrap());
            loop {
                let (owner, standby) = start(&store, &flags).await;
                let ports = Ports { owner: owner.address(), standby: standby.address() };
                tell.send_replace(Some(ports));
                ordered.recv().await;
                // The standby first, or it would take over.
                standby.stop().await;
                owner.stop().await;
                tell.send_replace(None);
                if ordered.recv().await.is_none() {
                    break;
                }
            }
            drop((store, end));
        });
        Self { orders: Some(orders), ports, ended: ended.into() }
    }

    /// Stops both nodes, calls `meanwhile`, and starts two new ones, which take the store over.
    pub async fn restart(&mut self, meanwhile: impl FnOnce()) {
        let orders = self.orders.as_ref().unwrap();
        self.ports.wait_for(Option::is_some).await.expect("the nodes start");
        orders.send(()).unwrap();
        self.ports.wait_for(Option::is_none).await.expect("the nodes stop");
        meanwhile();
        orders.send(()).unwrap();
    }

    /// Sends each request to the standby.
    pub fn router(&self) -> Router {
        let ports = self.ports.clone();
        Router::new().fallback(async move |request: Request| {
            let ports = ports.clone().wait_for(Option::is_some).await.map(|ports| *ports);
            let Ports { owner, standby } = ports.expect("the nodes start").unwrap();
            let to = if NOT_FORWARDED.contains(&request.uri().path()) { owner } else { standby };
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

async fn start(store: &Store, flags: &[(&str, &str)]) -> (Member, Member) {
    let (owner, began) = (store.start("a", flags).await, Instant::now());
    let has_tokens = flags.iter().any(|(_, value)| *value == TOKEN_HASH);
    let headers = Vec::from_iter(has_tokens.then_some(("authorization", "Bearer pair")));
    loop {
        let status = owner.send(Method::GET, "/v1/cluster", &headers, Json::Null).await;
        if status.body["role"] == "owner" {
            return (owner, store.start("b", flags).await);
        }
        assert!(began.elapsed() < AMPLE, "{status:?}");
        sleep(Duration::from_millis(20)).await;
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
