//! The callers: work of every kind at a fixed rate, each request through a random node.

use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use handfast_testkit::http::Response;
use parking_lot::Mutex;
use serde_json::{Value, json};
use xtask::Result;

use self::caller::Caller;
use super::{
    history::{End, Kind, Work},
    http,
    random::Random,
    world::KEYS,
};

mod bodies;
mod caller;
mod witness;

/// With so many pieces of work under way, no further one begins.
const RUNNING_MAX: usize = 200;

/// The load, and its record.
pub struct Load {
    /// The nodes that a load balancer would use. It is told of planned stops, but not of faults.
    pub nodes: Mutex<Vec<(u8, SocketAddr)>>,
    /// Whether work is spread; before that, a hand-over answers a running saga with 202.
    pub is_spread: AtomicBool,
    pub stop: AtomicBool,
    pub works: Mutex<Vec<Work>>,
    /// The nodes' `retention_ms`, if transactions expire during the soak.
    pub retention: Option<Duration>,
    /// With a retention: the ends of transactions, as they were seen before they expired.
    pub ends: Mutex<HashMap<String, End>>,
    /// When each piece of work began that is under way.
    running: Mutex<Vec<Duration>>,
    last_failure: Mutex<Duration>,
    began: Instant,
    seed: u64,
}

impl Load {
    pub fn new(seed: u64, retention: Option<Duration>) -> Self {
        Self {
            nodes: Mutex::default(),
            is_spread: AtomicBool::new(false),
            stop: AtomicBool::new(false),
            works: Mutex::default(),
            retention,
            ends: Mutex::default(),
            running: Mutex::default(),
            last_failure: Mutex::default(),
            began: Instant::now(),
            seed,
        }
    }

    /// The time since the start.
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Sends a request that is no part of the load.
    pub fn ask(&self, call: &str, body: &Value) -> Result<Response> {
        let (_, node) = *self.nodes.lock().first().ok_or("there is no node")?;
        Ok(http::send(http::connect(node)?, call, body)?)
    }

    /// Stores the saga that the subscription runs.
    pub fn define_saga(&self) -> Result<()> {
        let branches = [bodies::step("{{input.gid}}", "fed", "do", 0)];
        let saga = json!({ "name": "feed", "version": 1, "branches": branches });
        match self.ask("PUT /v1/sagas/feed", &saga)? {
            reply if reply.status < 300 => Ok(()),
            reply => Err(format!("the saga is not stored: {}", reply.body).into()),
        }
    }

    /// Whether all work from before `since` has ended, and then no request has failed for `quiet`.
    pub fn has_recovered(&self, since: Duration, quiet: Duration) -> bool {
        let since = since.max(*self.last_failure.lock());
        self.now() > since + quiet && self.running.lock().iter().all(|began| *began > since)
    }

    /// Runs until it is stopped, and all work has ended.
    pub fn run(&self, rate: u32) {
        let (mut random, mut due) = (Random(!self.seed), Instant::now());
        thread::scope(|scope| {
            for number in (0..).take_while(|_| !self.stop.load(Ordering::SeqCst)) {
                due += Duration::from_secs(1) / rate;
                thread::sleep(due.saturating_duration_since(Instant::now()));
                let kind = Kind::ALL[random.below(Kind::ALL.len() as u64) as usize];
                let (name, key) = (format!("{kind:?}-{number}"), random.below(KEYS));
                let watched = self.retention.zip(kind.is_transaction().then(|| name.clone()));
                let work = Work { kind, name, key, requests: Vec::new(), seen: Vec::new() };
                let (caller, began) = (Caller::new(self, work, random.fork()), self.now());
                let mut running = self.running.lock();
                if running.len() < RUNNING_MAX {
                    running.push(began);
                    if let Some((retention, gid)) = watched {
                        scope.spawn(move || witness::watch(self, gid, retention));
                    }
                    scope.spawn(move || {
                        let work = caller.run();
                        self.works.lock().push(work);
                        self.running.lock().retain(|other| *other != began);
                    });
                }
            }
        });
    }
}
