//! A node with a test clock, and its caller. A request that finds the node dead brings it back, and
//! is sent again.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Instant,
};

use handfast_testkit::http::json_body;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{same, service::Service};
use crate::kill::{
    BETWEEN_TRIES, PATIENCE, REACHED_WITHIN, Result, exchange,
    node::{Node, Way},
    said,
};

pub struct Site {
    /// No other site of this process has it.
    pub number: u32,
    /// The resource `mailer`.
    pub service: Service,
    node: Node,
    has_died: bool,
    /// Whether its stop may come after its last answer.
    dies_last: bool,
    /// Declared last: the processes are gone when it is removed.
    _directory: TempDir,
}

impl Site {
    pub async fn new(way: &Way, resources: &[(&str, &str)]) -> Self {
        static SITES: AtomicU32 = AtomicU32::new(1);
        let number = SITES.fetch_add(1, Ordering::Relaxed);
        let (directory, service) = (TempDir::new().unwrap(), Service::start().await);
        let cluster = format!("cluster=w{}n{number}", std::process::id());
        let words = ["serve", "--test-clock", "--set", &cluster];
        let mut node = Node::new(way, directory.path(), &words);
        for (name, url) in resources.iter().chain(&[("mailer", &*service.url)]) {
            node.arg(["--resource", &format!("{name}={url}")]);
        }
        Self { number, service, node, has_died: false, dies_last: false, _directory: directory }
    }

    /// Starts the node, which dies at this stop.
    pub async fn start(&mut self, stop: Option<&str>) -> Result<()> {
        self.dies_last = stop == Some("before_flush");
        let order = stop.map(|stop| ("HANDFAST_KILL_AT", stop.to_owned()));
        self.node.start(order.as_slice()).await
    }

    pub fn set_for_next_start(&mut self, setting: &str) {
        self.node.arg(["--set", setting]);
    }

    pub fn has_died(&self) -> bool {
        self.has_died
    }

    /// Kills the node now, and brings it back.
    pub async fn kill(&mut self) -> Result<()> {
        self.node.signal(Signal::KILL);
        self.revive().await
    }

    /// Waits for the node's death. Then it starts again, or the standby takes over.
    async fn revive(&mut self) -> Result<()> {
        self.node.died().await?;
        self.has_died = true;
        self.node.start(&[]).await
    }

    /// The status and the body of the answer.
    pub async fn ask(&mut self, method: &str, path: &str, body: &Value) -> Result<(u16, Value)> {
        loop {
            match self.ask_once(method, path, body).await {
                Err(_) if !self.has_died => self.revive().await?,
                answer => return answer,
            }
        }
    }

    pub async fn ask_once(&self, method: &str, path: &str, body: &Value) -> Result<(u16, Value)> {
        let (call, body) = (format!("{method} /v1/{path}"), json_body(body));
        let response =
            tokio::time::timeout(PATIENCE, exchange(self.node.owner_url(), &call, &[], &body));
        let response = response.await.map_err(said)??;
        Ok((response.status, serde_json::from_str(&response.text).map_err(said)?))
    }

    /// The body of an answer that must have this status.
    pub async fn post(&mut self, path: &str, body: &Value, status: u16) -> Result<Value> {
        let (found, answer) = self.ask("POST", path, body).await?;
        same(&format!("the status of {path}, {answer}"), found, status).map(|()| answer)
    }

    /// Sends a signal, a reply or a cancellation, which must be received as `wanted`. If the node
    /// dies meanwhile, it may have recorded the first try.
    pub async fn tell(&mut self, to: &str, body: &Value, wanted: &str) -> Result<()> {
        let had_died = self.has_died;
        let receipt = self.post(&format!("transactions/{to}"), body, 200).await?;
        if had_died != self.has_died && receipt["status"] == "repeated" {
            return Ok(());
        }
        same(to, &receipt["status"], &json!(wanted))
    }

    /// The same, but it must come too late.
    pub async fn tell_too_late(&mut self, to: &str, body: &Value) -> Result<()> {
        let problem = self.post(&format!("transactions/{to}"), body, 409).await?;
        same(to, &problem["code"], &json!("too_late"))
    }

    /// The first answer to a `GET` that is as wanted.
    async fn until(&mut self, path: &str, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        let began = Instant::now();
        loop {
            let (_, answer) = self.ask("GET", path, &Value::Null).await?;
            if is_wanted(&answer) {
                return Ok(answer);
            }
            if began.elapsed() > self.node.settles_within().max(REACHED_WITHIN) {
                return Err(format!("{path} does not go on: {answer}"));
            }
            tokio::time::sleep(BETWEEN_TRIES).await;
        }
    }

    /// Waits until a transaction is in this state.
    pub async fn comes_to(&mut self, gid: &str, state: &str) -> Result<Value> {
        self.until(&format!("transactions/{gid}"), |view| view["state"] == state).await
    }

    /// Waits until a branch waits. Returns for what, since when, and until when.
    pub async fn waiting(&mut self, gid: &str, branch: &str) -> Result<Value> {
        let of = |view: &Value| {
            view["waiting"].as_array()?.iter().find(|wait| wait["branch"] == branch).cloned()
        };
        let view = self.until(&format!("transactions/{gid}"), |view| of(view).is_some()).await?;
        Ok(of(&view).expect("it was there just now"))
    }

    /// Waits until no transaction is open. A node that is to die before it writes that dies first,
    /// and repeats its last calls.
    pub async fn has_ended(&mut self) -> Result<()> {
        if self.dies_last && !self.has_died {
            self.revive().await?;
        }
        let is_empty = |list: &Value| list["transactions"] == json!([]);
        self.until("transactions?state=open", is_empty).await.map(drop)
    }

    /// Sets the clock to so many ms after the end of a wait, unless it is later already.
    pub async fn advance(&mut self, wait: &Value, after_ms: i64) -> Result<()> {
        let wanted = wait["until_ms"].as_i64().ok_or("the wait has no end")? + after_ms;
        let mut by_ms = 1;
        loop {
            // A try that is repeated after a death might move the clock twice.
            match self.ask_once("POST", "clock:advance", &json!({ "by_ms": by_ms })).await {
                Ok((_, clock)) => by_ms = wanted - clock["now_ms"].as_i64().ok_or(said(&clock))?,
                Err(why) if self.has_died => return Err(why),
                Err(_) => by_ms = self.revive().await.map(|()| 1)?,
            }
            if by_ms <= 0 {
                return Ok(());
            }
        }
    }

    /// Moves the clock past the end of a wait, until the transaction is in this state. A node that
    /// dies meanwhile may come back with an earlier clock.
    pub async fn outlast(&mut self, wait: &Value, gid: &str, state: &str) -> Result<Value> {
        let began = Instant::now();
        loop {
            self.advance(wait, 0).await?;
            let (_, view) = self.ask("GET", &format!("transactions/{gid}"), &Value::Null).await?;
            if view["state"] == state {
                return Ok(view);
            }
            if began.elapsed() > PATIENCE {
                return Err(format!("{gid} is not {state} after its wait: {view}"));
            }
            tokio::time::sleep(BETWEEN_TRIES).await;
        }
    }

    /// What the node wrote.
    pub fn said(&self) -> String {
        self.node.said()
    }
}
