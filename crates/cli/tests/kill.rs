//! The kill tests: a node, a shard, a database or a service dies by SIGKILL at every stop of a
//! transaction, and afterwards the books balance, every answer is true, and nothing is left
//! prepared.

mod bank;
mod case;
mod cluster;
mod copied;
mod events;
mod graceful;
mod groups;
mod keys;
mod lanes;
mod load;
mod locks;
mod lost;
mod matrix;
mod node;
mod outlives;
mod process;
mod protocol;
mod proxy;
mod reload;
mod services;
mod sessions;
mod stops;
mod store;
mod subjects;
mod table;
mod waits;
mod world;

use std::time::{Duration, Instant};

use handfast_testkit::{PATIENCE, host_and_port, http};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Most time from the moment when everything is up to the one when nothing is in doubt.
const SETTLED_WITHIN: Duration = Duration::from_secs(5);
/// Most time for a stop to be reached.
const REACHED_WITHIN: Duration = Duration::from_secs(30);
const BETWEEN_LOOKS: Duration = Duration::from_millis(5);
const BETWEEN_TRIES: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(125);

/// Words for whoever reads the failed test.
type Result<T> = std::result::Result<T, String>;

/// Another's error, in words.
fn said(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// The pauses of a test that polls: a third of the time that has passed, within bounds. A look may
/// start a database backend or copy a store, and so cost more than the work that it waits for.
struct Pauses(Instant);

impl Pauses {
    fn start() -> Self {
        Self(Instant::now())
    }

    async fn wait(&self) {
        tokio::time::sleep((self.0.elapsed() / 3).clamp(BETWEEN_TRIES, PAUSE_MAX)).await;
    }
}

/// Tries until it succeeds. Without success, it returns the last failure.
async fn until<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    let (began, pauses) = (Instant::now(), Pauses::start());
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < PATIENCE => pauses.wait().await,
            answer => return answer,
        }
    }
}

/// Sends one request to the server at a URL, and never repeats it.
async fn exchange(url: &str, call: &str, headers: &[&str], body: &str) -> Result<http::Response> {
    let (address, mut received) = (host_and_port(url), String::new());
    let mut socket = tokio::net::TcpStream::connect(address).await.map_err(said)?;
    socket.write_all(http::request(address, call, headers, body).as_bytes()).await.map_err(said)?;
    socket.read_to_string(&mut received).await.map_err(said)?;
    http::Response::parse(&received).map_err(said)
}
