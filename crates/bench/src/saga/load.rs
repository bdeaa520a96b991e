//! The callers: keep-alive connections, each with one saga at a time.

use std::{
    fmt,
    net::Ipv4Addr,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::join_all;
use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request,
    client::conn::http1::{self, SendRequest},
    http::request::Parts,
};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpStream, time::timeout};

use super::service::{PATIENCE, Service};
use crate::{Result, median};

/// The name of a saga: its client, and a number that is unique in this process. Names have the
/// order of their numbers, as the names that clients make (UUIDs of version 7) have the order of
/// time.
#[derive(Clone, Copy)]
pub struct Gid {
    /// The index of its client.
    pub client: usize,
    /// Its number.
    pub number: u64,
}

impl Gid {
    /// A new one.
    pub fn next(client: usize) -> Self {
        Self { client, number: Self::reserve(1).start }
    }

    /// So many new numbers.
    pub fn reserve(count: u64) -> Range<u64> {
        static NUMBER: AtomicU64 = AtomicU64::new(1);
        let first = NUMBER.fetch_add(count, Ordering::Relaxed);
        first..first + count
    }

    /// The saga that a call belongs to. Handfast sends the name in a header, dtmrs in the query.
    pub fn of(call: &Parts) -> Option<Self> {
        let header = call.headers.get("handfast-transaction").and_then(|gid| gid.to_str().ok());
        let query = || call.uri.query()?.split('&').find_map(|pair| pair.strip_prefix("gid="));
        let (number, client) = header.or_else(query)?.strip_prefix("b-")?.split_once('-')?;
        Some(Self { client: client.parse().ok()?, number: number.parse().ok()? })
    }
}

impl fmt::Display for Gid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b-{:012}-{}", self.number, self.client)
    }
}

/// One keep-alive connection.
pub struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    /// Opens it.
    pub async fn open(port: u16) -> Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Posts JSON, and returns the body of the answer. Anything but 2xx is an error.
    pub async fn post(&mut self, path: &str, body: String) -> Result<Bytes> {
        let post = Request::post(path).header("content-type", "application/json");
        self.send(post.header("host", "localhost").body(Full::new(Bytes::from(body)))?).await
    }

    /// Gets a path, in the same way.
    pub async fn get(&mut self, path: &str) -> Result<Bytes> {
        self.send(Request::get(path).header("host", "localhost").body(Full::default())?).await
    }

    /// Deletes what is at a path, in the same way.
    pub async fn delete(&mut self, path: &str) -> Result<Bytes> {
        self.send(Request::delete(path).header("host", "localhost").body(Full::default())?).await
    }

    /// Sends any request, in the same way.
    pub async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<Bytes> {
        self.0.ready().await?;
        let answer = self.0.send_request(request).await?;
        let status = answer.status();
        let body = answer.into_body().collect().await?.to_bytes();
        if !status.is_success() {
            return Err(format!("{status}: {}", String::from_utf8_lossy(&body)).into());
        }
        Ok(body)
    }
}

/// The request to a coordinator for a saga.
#[derive(Clone, Copy)]
pub struct Ask {
    /// The path that takes sagas.
    pub path: &'static str,
    /// The request for a saga over the service at this port.
    pub body: fn(Gid, u16) -> String,
    /// A part of the answer if it succeeds.
    pub fine: &'static str,
    /// When the coordinator answers.
    pub answers: Answers,
}

impl Ask {
    /// Asks for a saga over the service at this port, and checks the answer.
    pub async fn send(&self, connection: &mut Connection, gid: Gid, service: u16) -> Result<()> {
        match connection.post(self.path, (self.body)(gid, service)).await? {
            answer if contains(&answer, self.fine) => Ok(()),
            answer => Err(format!("not done: {}", String::from_utf8_lossy(&answer)).into()),
        }
    }
}

/// When a coordinator answers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Answers {
    /// When the saga is done.
    Done,
    /// When the saga is accepted. The caller then waits until the service has got the second step.
    Accepted,
}

/// Clients in a closed loop.
pub struct Load {
    /// The coordinator's port.
    pub port: u16,
    /// The request for a saga.
    pub ask: Ask,
    /// The service that its sagas call.
    pub service: Arc<Service>,
    /// The number of sagas that the coordinator has accepted.
    told: AtomicU64,
}

/// When a client begins its next saga.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// When the last one is done.
    Done,
    /// When the last one is answered, done or not.
    Answered,
}

/// The result of a round.
#[derive(Clone, Copy)]
pub struct Round {
    /// Second steps that arrived at the service, per second.
    pub per_second: f64,
    /// Sagas per second, counted at the clients.
    pub turns_per_second: f64,
    /// The median time from a request until its saga is done, in milliseconds.
    pub p50_ms: f64,
    /// The 99th percentile of that time.
    pub p99_ms: f64,
}

impl Load {
    /// Over a coordinator that listens at `port`.
    pub fn new(port: u16, ask: Ask, service: &Arc<Service>) -> Arc<Self> {
        Arc::new(Self { port, ask, service: Arc::clone(service), told: AtomicU64::new(0) })
    }

    /// Runs this many clients in a closed loop.
    pub async fn round(
        self: &Arc<Self>,
        clients: usize,
        pace: Pace,
        seconds: f64,
    ) -> Result<Round> {
        let mut connections = Vec::new();
        for _ in 0..clients {
            connections.push(Connection::open(self.port).await?);
        }
        let arrived = || self.service.counts.two.load(Ordering::Relaxed) as f64;
        let (before, start) = (arrived(), Instant::now());
        let until = start + Duration::from_secs_f64(seconds);
        let tasks = connections.into_iter().enumerate().map(|(client, mut connection)| {
            let load = Arc::clone(self);
            tokio::spawn(async move {
                let mut latencies = Vec::new();
                while Instant::now() < until {
                    let begun = Instant::now();
                    load.saga(client, &mut connection, pace).await?;
                    latencies.push(begun.elapsed().as_secs_f64() * 1e3);
                }
                Result::Ok(latencies)
            })
        });
        let limit = Duration::from_secs_f64(seconds) + PATIENCE;
        let mut latencies = Vec::new();
        for task in timeout(limit, join_all(tasks)).await.map_err(|_| "a saga never ended")? {
            latencies.extend(task??);
        }
        let elapsed = start.elapsed().as_secs_f64();
        latencies.sort_by(f64::total_cmp);
        Ok(Round {
            per_second: (arrived() - before) / elapsed,
            turns_per_second: latencies.len() as f64 / elapsed,
            p99_ms: latencies.get(latencies.len() * 99 / 100).copied().unwrap_or(f64::NAN),
            p50_ms: median(latencies),
        })
    }

    async fn saga(&self, client: usize, connection: &mut Connection, pace: Pace) -> Result<()> {
        let (ask, gid) = (&self.ask, Gid::next(client));
        ask.send(connection, gid, self.service.port).await?;
        self.told.fetch_add(1, Ordering::Relaxed);
        if ask.answers == Answers::Accepted && pace == Pace::Done {
            self.service.wait_for(gid).await;
        }
        Ok(())
    }

    /// The number of sagas that the coordinator has accepted.
    pub fn told(&self) -> u64 {
        self.told.load(Ordering::Relaxed)
    }
}

/// Whether the text contains this part.
pub fn contains(text: &[u8], part: &str) -> bool {
    text.windows(part.len()).any(|window| window == part.as_bytes())
}
