//! A node with its resources, each behind a relay.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use handfast_histories::Transaction;
use handfast_testkit::{Node, Relay, free_address, http};
use parking_lot::Mutex;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    request::{Level, Op, Request},
    servers::{Database, Kind, start_server},
    until, within,
};

/// A caller that has lost its answer has so long to ask for the outcome.
const RETENTION: &str = "--set=retention_ms=4000";

pub struct World {
    node: Mutex<Node>,
    pub is_forgetful: bool,
    /// The event store is in the node, and has none.
    pub relays: BTreeMap<&'static str, Relay>,
    address: String,
    _shards: Vec<Node>,
    _databases: Vec<Database>,
    _directory: TempDir,
}

impl World {
    /// `None` if a server is missing.
    pub fn start(resources: &[&'static str]) -> Option<Self> {
        Self::start_on(None, resources)
    }

    /// The same on a store, which forgets a transaction seconds after its end.
    pub fn start_forgetful(resources: &[&'static str]) -> Option<Self> {
        Self::start_on(Some(Database::create("postgres")?), resources)
    }

    fn start_on(store: Option<Database>, resources: &[&'static str]) -> Option<Self> {
        let (directory, address) = (TempDir::new().unwrap(), free_address());
        let (mut relays, mut shards, mut databases) = (BTreeMap::new(), Vec::new(), Vec::new());
        let mut words = vec!["serve".to_owned()];
        for &resource in resources {
            let url = match Kind::of(resource) {
                Kind::Events => continue,
                Kind::Shard => {
                    let words = ["shard".into(), format!("--coordinator=http://{address}")];
                    let own = free_address();
                    shards.push(start_server(
                        &words,
                        &own,
                        Some(&directory.path().join(resource)),
                    )?);
                    format!("http://{own}")
                }
                Kind::Postgres | Kind::Mysql => {
                    databases.push(Database::create(resource)?);
                    databases.last()?.url.clone()
                }
            };
            let relay = Relay::to(&url);
            // A relay must be able to read what it passes on.
            let clear = if Kind::of(resource) == Kind::Postgres { "?sslmode=disable" } else { "" };
            words.push(format!("--resource={resource}={}{clear}", relay.url));
            relays.insert(resource, relay);
        }
        let data = store.is_none().then(|| directory.path().join("node"));
        if let Some(store) = store {
            words.push(format!("--store={}", store.url));
            words.extend(["--set=store.durability=single", RETENTION].map(String::from));
            databases.push(store);
        }
        let node = Mutex::new(start_server(&words, &address, data.as_deref())?);
        Some(Self {
            node,
            is_forgetful: data.is_none(),
            relays,
            address,
            _shards: shards,
            _databases: databases,
            _directory: directory,
        })
    }

    pub fn is_ready(&self) -> bool {
        matches!(call(&self.address, "GET /readyz", ""), Some((200, _)))
    }

    /// Ends the node with SIGKILL, and starts it again.
    pub fn kill_and_start_node(&self) {
        let mut node = self.node.lock();
        assert_eq!(node.process().ended().unwrap(), None, "it has ended by itself");
        node.launch(&[]).unwrap();
    }

    /// The status and body of the answer at `/v1/transactions` and this path, if one arrives.
    pub fn post(&self, path: &str, body: &Value) -> Option<(u16, Value)> {
        call(&self.address, &format!("POST /v1/transactions{path}"), &body.to_string())
    }

    /// What the node says about a transaction.
    pub fn show(&self, gid: &str) -> Value {
        let line = format!("GET /v1/transactions/{gid}");
        let (status, answer) = call(&self.address, &line, "").unwrap();
        assert!(status == 200 || answer["code"] == "no_such_transaction", "{answer}");
        answer
    }

    /// Whether a transaction has committed, as soon as the node can say that.
    pub fn has_committed(&self, gid: &str) -> bool {
        let mut answer = Value::Null;
        until(gid, || {
            let asked = call(&self.address, &format!("GET /v1/transactions/{gid}"), "");
            answer = asked.unwrap_or_default().1;
            let is_decided = answer["outcome"] == "committed" || answer["outcome"] == "aborted";
            is_decided || answer["code"] == "no_such_transaction"
        });
        answer["outcome"] == "committed"
    }

    /// Runs a transaction until it is applied, again after each refusal that allows that.
    pub fn commit(&self, gid: &str, request: &Request) -> Transaction {
        let (mut gids, mut answer) = ((1..).map(|run| format!("{gid}.{run}")), Value::Null);
        until(gid, || {
            let mut body = request.body(&gids.next().unwrap());
            if request.writes() {
                body["ack"] = "applied".into();
            }
            answer = self.post("", &body).unwrap().1;
            answer["retryable"] != true
        });
        assert_eq!(answer["outcome"], "committed", "{gid}: {answer}");
        request.done(gid, &answer)
    }

    /// Waits until all transactions have finished.
    pub fn settle(&self) {
        until("the end of all transactions", || self.is_settled());
    }

    fn is_settled(&self) -> bool {
        let open = call(&self.address, "GET /v1/transactions?state=open", "");
        open.is_some_and(|(_, open)| open["transactions"].as_array().is_some_and(Vec::is_empty))
    }

    /// Ends a history with a read of all its keys, which shows their order and what was lost.
    pub fn read_all(&self, gid: &str, history: &mut Vec<Transaction>) {
        self.settle();
        history.iter_mut().for_each(|it| it.answered_at = it.answered_at.or(Some(u64::MAX - 1)));
        let appends = history.iter().flat_map(|transaction| &transaction.appends);
        let keys: BTreeSet<_> = appends.map(|(key, _)| *key).collect();
        let reads: Vec<_> = keys.into_iter().map(Op::Read).collect();
        for (part, reads) in reads.chunks(32).enumerate() {
            let read = self.commit(&format!("{gid}-{part}"), &Request::new(Level::None, reads));
            assert_eq!(read.reads.len(), reads.len());
            history.push(Transaction { sees_all_before: Some(u64::MAX), ..read });
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // Other tests use the same servers, so no branch should stay prepared.
        self.relays.values().for_each(|relay| relay.release());
        within(Duration::from_secs(5), || self.is_settled());
        if std::thread::panicking() {
            eprintln!("the node said:\n{}", self.node.lock().log_tail());
        }
    }
}

/// One request, which is never repeated: the history needs every answer, and every lack of one.
fn call(address: &str, line: &str, body: &str) -> Option<(u16, Value)> {
    http::send(address, line, &[], body).ok().map(|response| (response.status, response.body))
}
