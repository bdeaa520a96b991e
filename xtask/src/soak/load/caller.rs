//! The caller of one piece of work, who notes every answer.

use std::{sync::atomic::Ordering, thread, time::Duration};

use handfast_testkit::http::Response;
use serde_json::{Value, json};

use super::{
    Load,
    bodies::{self, WAIT_MS},
};
use crate::soak::{
    history::{Grant, Kind, Request, Said, Seen, Work},
    http,
    random::Random,
};

/// How often a request is sent that has no result.
const TRIES: u32 = 3;
const BETWEEN_TRIES: Duration = Duration::from_millis(500);
const LEASE_MS: u64 = 4_000;

/// Whether a healthy cluster may give an answer.
type IsFine<'a> = &'a dyn Fn(&Response) -> bool;

pub struct Caller<'a> {
    load: &'a Load,
    work: Work,
    random: Random,
}

impl<'a> Caller<'a> {
    pub fn new(load: &'a Load, work: Work, random: Random) -> Self {
        Self { load, work, random }
    }

    /// Does the work, and returns its record.
    pub fn run(mut self) -> Work {
        match self.work.kind {
            Kind::Lock => _ = self.lock(),
            Kind::Key => {
                self.twice_at_once(&|caller| _ = caller.key());
                self.key();
            }
            kind => {
                let body = bodies::transaction(&self.work, &mut self.random);
                match self.random.below(6) {
                    0 if kind != Kind::Audit => self.twice_at_once(&|it| it.transaction(&body)),
                    1 => (0..2).for_each(|_| self.transaction(&body)),
                    _ => self.transaction(&body),
                }
            }
        }
        self.work
    }

    fn twice_at_once(&mut self, act: &(dyn Fn(&mut Self) + Sync)) {
        let mut twin = Self::new(self.load, self.work.clone(), self.random.fork());
        thread::scope(|scope| {
            scope.spawn(|| act(&mut twin));
            act(self);
        });
        self.work.requests.extend(twin.work.requests);
        self.work.seen.extend(twin.work.seen);
    }

    fn transaction(&mut self, body: &Value) {
        let kind = self.work.kind;
        let has_steps = matches!(kind, Kind::Saga | Kind::Undone | Kind::Locked);
        let is_spread = self.load.is_spread.load(Ordering::SeqCst);
        let may_be_left = has_steps && !is_spread;
        let is_fine = |reply: &Response| match reply.status {
            202 => may_be_left || kind == Kind::Signalled,
            200 => true,
            _ => kind == Kind::Undone && reply.body["code"] == "service_refused",
        };
        let Some(reply) = self.send(true, "POST /v1/transactions", body, &is_fine) else { return };
        if kind == Kind::Signalled && reply.status == 202 {
            thread::sleep(Duration::from_millis(self.random.below(2_000)));
            let call = format!("POST /v1/transactions/{}:signal", self.work.name);
            // Before the spread, a wait follows the owner's clock, and the next owner's may be
            // minutes ahead.
            let is_fine =
                |it: &Response| it.status == 200 || (!is_spread && it.body["code"] == "too_late");
            self.send(false, &call, &json!({ "name": "go" }), &is_fine);
        }
        // The answer to a repeated transaction need not have the rows again.
        let results = &reply.body["results"];
        let has_sum = kind == Kind::Audit || (kind == Kind::Serializable && results.is_object());
        if reply.status == 200 && has_sum {
            let sum = |at: &str| results[at][0]["rows"][0][0].as_str()?.parse::<i64>().ok();
            self.work.seen.push(Seen::Sum(sum("postgres").zip(sum("mariadb")).map(|(a, b)| a + b)));
        }
    }

    fn lock(&mut self) -> Option<()> {
        let (name, asked) = (&self.work.name, self.load.now());
        let body =
            json!({ "owner": name, "request": name, "ttl_ms": LEASE_MS, "wait_ms": WAIT_MS });
        let call = format!("POST /v1/locks/plain/{}:acquire", self.work.key);
        let lease = self.send(true, &call, &body, &|reply| reply.status == 200)?.body;
        let (token, got) = (lease["token"].as_u64()?, self.load.now());
        thread::sleep(Duration::from_millis(self.random.below(600)));
        // One in fifty is left to run out.
        let is_released = !self.random.one_in(50);
        let over = asked + Duration::from_millis(LEASE_MS);
        let until = if is_released { over.min(self.load.now()) } else { over };
        self.work.seen.push(Seen::Grant(Grant { token, asked, got, until }));
        if is_released {
            let (call, load) =
                (format!("DELETE /v1/leases/{}", lease["lease"].as_str()?), self.load);
            let is_fine =
                |it: &Response| it.status == 204 || (it.status == 410 && load.now() > over);
            self.send(false, &call, &Value::Null, &is_fine);
        }
        Some(())
    }

    fn key(&mut self) -> Option<()> {
        let (key, request) = (self.work.name.clone(), self.random.below(u64::MAX).to_string());
        let begin = json!({ "request": request, "lease_ms": LEASE_MS, "wait_ms": WAIT_MS });
        let (load, over) = (self.load, self.load.now() + Duration::from_millis(LEASE_MS));
        let call = format!("POST /v1/keys/soak/{key}:begin");
        let run = self.send(true, &call, &begin, &|reply| reply.status == 200)?.body;
        if run["state"] == "done" {
            self.work.seen.push(Seen::Response(run["response"]["body"].as_str()?.into()));
            return Some(());
        }
        self.work.seen.push(Seen::Run(run["attempt"].as_u64()?));
        if self.work.seen.iter().any(|seen| matches!(seen, Seen::Response(_))) {
            self.work.seen.push(Seen::RunAgain);
        }
        thread::sleep(Duration::from_millis(self.random.below(300)));
        let call = format!("POST /v1/keys/{}/{key}:complete", run["scope"].as_str()?);
        let done = json!({ "owner": run["owner"], "response": { "status": 200, "body": request } });
        let is_fine = |it: &Response| it.status < 300 || (it.status == 410 && load.now() > over);
        if self.send(false, &call, &done, &is_fine)?.status < 300 {
            self.work.seen.push(Seen::Response(request));
        }
        Some(())
    }

    /// Sends a request, and again while it gets no answer or one of 5xx.
    fn send(
        &mut self,
        is_main: bool,
        call: &str,
        body: &Value,
        is_fine: IsFine,
    ) -> Option<Response> {
        for _ in 0..TRIES {
            let sent = self.load.now();
            // As a correct caller, it repeats no request whose gid the cluster may have forgotten.
            let first = self.work.requests.first().filter(|_| self.work.kind.is_transaction());
            let age = first.map(|first| sent - first.sent);
            if is_main && age.zip(self.load.retention).is_some_and(|(age, kept)| age > kept / 2) {
                return None;
            }
            let nodes = self.random.shuffled(self.load.nodes.lock().clone());
            let reached =
                nodes.iter().find_map(|(node, at)| Some((*node, http::connect(*at).ok()?)));
            let (node, reply) = match reached {
                Some((node, socket)) => (node, http::send(socket, call, body)),
                None => (0, Err(std::io::Error::other("no node takes connections"))),
            };
            let (said, failure) = match &reply {
                Ok(reply) => (said(reply), (!is_fine(reply)).then(|| describe(reply))),
                Err(error) if node == 0 => (Said::Refused, Some(error.to_string())),
                Err(error) => (Said::Unknown, Some(error.to_string())),
            };
            let ended = self.load.now();
            if failure.is_some() {
                *self.load.last_failure.lock() = ended;
            }
            self.work.requests.push(Request { is_main, node, sent, ended, said, failure });
            match reply {
                Ok(reply) if reply.status < 500 => return Some(reply),
                _ => thread::sleep(BETWEEN_TRIES),
            }
        }
        None
    }
}

/// What the reference says that an answer means.
fn said(Response { status, body, .. }: &Response) -> Said {
    match status {
        200 | 204 => Said::Committed,
        _ if body["transaction"]["outcome"] == "aborted" => Said::Aborted,
        _ if body["code"] == "unknown" => Said::Unknown,
        400..=499 | 503 => Said::Refused,
        _ => Said::Unknown,
    }
}

fn describe(Response { status, body, .. }: &Response) -> String {
    let text = |field: &str| body[field].as_str().unwrap_or("");
    format!("{status} {}{}: {:.200}", text("code"), text("state"), text("detail"))
}
