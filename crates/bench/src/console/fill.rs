//! Fills a node through its API. What is rare comes first, so that it is also the oldest.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::Full;
use hyper::Request;
use serde_json::{Value, json};

use crate::{
    Args, Result,
    saga::{Ask, CLIENTS, Connection, Gid, HANDFAST, Service},
};

/// The trace of the oldest transaction, `first`.
pub const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
/// The runs of the saga `refund`, the only ones at the resource `rare`.
pub const RARE: usize = 20;
/// For so many finished transactions there is a lock, a key and a stream.
const PER_NAME: usize = 50;
const HOUR_MS: u64 = 3_600_000;

/// The services of the node.
pub struct Services {
    /// Answers at once.
    pub quick: Arc<Service>,
    /// Keeps its sagas open.
    slow: Arc<Service>,
}

/// What the node has.
pub struct Filled {
    /// The number of open transactions.
    pub open: usize,
    /// The number of committed ones.
    pub finished: usize,
    /// The oldest run of `refund`, as it is shown.
    pub old: Value,
}

impl Services {
    /// Starts them.
    pub fn start() -> Result<Self> {
        let slow = Service::start(0)?;
        slow.holds.store(true, Ordering::Relaxed);
        Ok(Self { quick: Service::start(CLIENTS)?, slow })
    }

    /// The flags that make them the node's resources.
    pub fn flags(&self) -> [String; 3] {
        [("noop", &self.quick), ("rare", &self.quick), ("slow", &self.slow)]
            .map(|(name, it)| format!("--resource={name}=service+http://127.0.0.1:{}", it.port))
    }
}

/// The request for a run of the saga `order`.
pub fn order() -> Ask {
    Ask {
        path: "/v1/sagas/order:run",
        body: |gid, _| run(&gid.to_string()).to_string(),
        ..HANDFAST
    }
}

fn run(gid: &str) -> Value {
    json!({ "gid": gid, "input": { "item": "sofa" } })
}

/// Fills the node at `port`.
pub async fn all(port: u16, services: &Services, args: &Args) -> Result<Filled> {
    let mut connection = Connection::open(port).await?;
    for (name, resource) in [("order", "noop"), ("refund", "rare"), ("wait", "slow")] {
        let put = Request::put(format!("/v1/sagas/{name}"));
        connection.send(with_json(put, &definition(name, resource))?).await?;
    }
    let traced = Request::post(order().path);
    let traced = traced.header("traceparent", format!("00-{TRACE}-b7ad6b7169203331-01"));
    connection.send(with_json(traced, &run("first"))?).await?;
    many(port, RARE, |at| ("/v1/sagas/refund:run".into(), run(&format!("old-{at}")))).await?;
    let finished = args.console_finished;
    many(port, finished, |_| (order().path.into(), run(&Gid::next(0).to_string()))).await?;
    services.quick.verify((1 + RARE + finished) as u64).await?;
    names(port, (finished / PER_NAME).max(100)).await?;
    many(port, args.console_open, |_| {
        let mut body = run(&Gid::next(0).to_string());
        body["wait"] = "none".into();
        ("/v1/sagas/wait:run".into(), body)
    })
    .await?;
    let old = Connection::open(port).await?.get("/v1/transactions/old-0").await?;
    let (open, finished) = (args.console_open, 1 + RARE + finished);
    Ok(Filled { open, finished, old: serde_json::from_slice(&old)? })
}

/// Locks, keys and streams, all named `name-<number>`.
async fn names(port: u16, count: usize) -> Result<()> {
    let lock = json!({ "ttl_ms": HOUR_MS });
    many(port, count, |at| (format!("/v1/locks/name-{at}:acquire"), lock.clone())).await?;
    let key = json!({ "fingerprint": { "body": "x:1" }, "lease_ms": HOUR_MS });
    many(port, count, |at| (format!("/v1/keys/pay/name-{at}:begin"), key.clone())).await?;
    many(port, count, |at| {
        let event = json!({ "stream": format!("name-{at}"), "type": "Made", "data": at });
        ("/v1/events:append".into(), json!({ "events": [event] }))
    })
    .await
}

fn definition(name: &str, resource: &str) -> Value {
    let step = |name: &str| {
        json!({ "name": name, "resource": resource, "kind": "step",
            "do": { "call": format!("POST /{name}"), "body": { "item": "{{input.item}}" } },
            "undo": format!("POST /{name}-undo"), "retry": { "within_ms": HOUR_MS } })
    };
    let input = json!({ "type": "object", "required": ["item"] });
    json!({ "name": name, "version": 1, "input": input, "branches": [step("one"), step("two")] })
}

fn with_json(request: hyper::http::request::Builder, body: &Value) -> Result<Request<Full<Bytes>>> {
    let request = request.header("host", "localhost").header("content-type", "application/json");
    Ok(request.body(Full::from(body.to_string()))?)
}

/// Posts so many requests, each a path and a body, over all connections.
async fn many(port: u16, count: usize, request: impl Fn(usize) -> (String, Value)) -> Result<()> {
    let request = &request;
    let clients = (0..CLIENTS).map(|client| async move {
        let mut connection = Connection::open(port).await?;
        for (path, body) in (client..count).step_by(CLIENTS).map(request) {
            connection.post(&path, body.to_string()).await?;
        }
        Result::Ok(())
    });
    try_join_all(clients).await.map(drop)
}
