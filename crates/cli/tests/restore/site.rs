//! A node with a shard `bank` and a service `shop`, which outlive it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex},
};

use axum::{Router, extract::Request};
use handfast_testkit::{Node, Signal, http};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::{ended, handfast};

const LISTEN: &str = "--listen=127.0.0.1:0";

/// How often each call was made, by gid and path.
pub type Calls = BTreeMap<String, u32>;

pub struct Site {
    pub api: Api,
    node: Option<Node>,
    shard: Node,
    resources: [String; 2],
    calls: Arc<Mutex<Calls>>,
    _service: tokio::runtime::Runtime,
    dir: TempDir,
}

/// The address of a node.
#[derive(Clone)]
pub struct Api(String);

/// Waits until something is true.
#[track_caller]
pub fn until(is_true: impl FnMut() -> bool) {
    handfast_testkit::until("a condition", is_true);
}

pub fn copy(from: &Path, to: &Path) {
    assert!(
        handfast_testkit::system_command("cp")
            .arg("-R")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
}

/// A saga of two steps.
pub fn order(gid: &str) -> Json {
    let step = |name: &str| {
        json!({ "name": name, "resource": "shop", "kind": "step",
            "do": format!("POST /{name}"), "undo": format!("POST /un{name}") })
    };
    json!({ "gid": gid, "ack": "applied", "branches": [step("charge"), step("ship")] })
}

/// A change of the bank, with an event in the stream of its gid.
pub fn transfer(gid: &str) -> Json {
    json!({ "gid": gid, "ack": "applied", "branches": [
        { "name": "pay", "resource": "bank", "keys": [{ "op": "add", "key": gid, "by": 1 }] },
        { "name": "tell", "resource": "events", "events": [{ "stream": gid, "type": "Paid" }] },
    ] })
}

impl Site {
    /// With a node on the directory `data`.
    pub fn new() -> Self {
        let (dir, service) =
            (tempfile::tempdir().unwrap(), tokio::runtime::Runtime::new().unwrap());
        let calls = Arc::<Mutex<Calls>>::default();
        let heard = Arc::clone(&calls);
        let hear = move |request: Request| {
            if let Some(gid) = request.headers().get("handfast-transaction") {
                let call = format!("{} {}", gid.to_str().unwrap(), request.uri());
                *heard.lock().unwrap().entry(call).or_default() += 1;
            }
            async { axum::Json(json!({})) }
        };
        let listener = service.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let shop = format!("shop=service+http://{}", listener.local_addr().unwrap());
        service.spawn(async { axum::serve(listener, Router::new().fallback(hear)).await });
        let data = dir.path().join("shard");
        let shard = Node::start(handfast(&["shard", "--data-dir", data.to_str().unwrap(), LISTEN]));
        let resources = [shop, format!("bank={}", shard.url)];
        let api = Api(String::new());
        let mut site = Self { api, node: None, shard, resources, calls, _service: service, dir };
        site.start("data");
        site
    }

    /// Gives `bank` another address, from the next start on.
    pub fn move_bank(&mut self, url: &str) {
        self.resources[1] = format!("bank={url}");
    }

    pub fn signal_bank(&mut self, signal: Signal) {
        self.shard.process().signal(signal).unwrap();
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn serve(&self, data: &str) -> Command {
        let (data, [shop, bank]) = (self.path(data), &self.resources);
        let data = data.to_str().unwrap();
        handfast(&["serve", "--data-dir", data, "--resource", shop, "--resource", bank, LISTEN])
    }

    /// Kills the node, starts one on this directory, and waits until it is ready.
    pub fn start(&mut self, data: &str) {
        self.start_on_hold(data);
        until(|| self.node.as_ref().unwrap().is_ready());
    }

    /// As [`Site::start`], but waits only until it listens.
    pub fn start_on_hold(&mut self, data: &str) {
        self.kill();
        let node = self.node.insert(Node::start(self.serve(data)));
        self.api = Api(node.address.clone());
    }

    /// Why a node does not start on this directory.
    pub fn refusal(&self, data: &str) -> String {
        Node::try_start(self.serve(data)).expect_err("it must not start")
    }

    pub fn kill(&mut self) {
        self.node.iter_mut().for_each(Node::kill);
    }

    /// The log of the last node.
    pub fn said(&self) -> String {
        self.node.as_ref().unwrap().log()
    }

    pub fn calls(&self) -> Calls {
        self.calls.lock().unwrap().clone()
    }

    /// A command against the node, in the directory of the site.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = handfast(args);
        command.env("HANDFAST_SERVER", format!("http://{}", self.api.0)).current_dir(&self.dir);
        command
    }

    pub fn run(&self, args: &[&str]) -> (i32, String, String) {
        ended(self.command(args).output().unwrap())
    }

    pub fn backup(&self, file: &str) {
        let (code, _, err) = self.run(&["backup", file]);
        assert_eq!(code, 0, "{err}");
    }

    pub fn restore(&self, file: &str, data: &str) {
        let (code, _, err) = self.run(&["restore", file, "--data-dir", data]);
        assert_eq!(code, 0, "{err}");
    }
}

impl Api {
    /// The status and the body; `None` if the node is dead.
    pub fn send(&self, method: &str, path: &str, body: &str) -> Option<(u16, Json)> {
        self.send_with(method, path, &[], body)
    }

    /// The same with further headers.
    pub fn send_with(
        &self,
        method: &str,
        path: &str,
        headers: &[&str],
        body: &str,
    ) -> Option<(u16, Json)> {
        let response = http::send(&self.0, &format!("{method} {path}"), headers, body).ok()?;
        Some((response.status, response.body))
    }

    pub fn get(&self, path: &str) -> Json {
        self.send("GET", path, "").unwrap().1
    }

    pub fn post(&self, path: &str, body: &Json) -> Option<(u16, Json)> {
        self.send("POST", path, &body.to_string())
    }

    pub fn begin(&self, transaction: &Json) -> (u16, Json) {
        self.post("/v1/transactions", transaction).unwrap()
    }

    pub fn acquire(&self, lock: &str) -> Option<(u16, Json)> {
        self.post(&format!("/v1/locks/{lock}:acquire"), &json!({ "wait_ms": 0 }))
    }

    pub fn begin_key(&self, key: &str) -> Option<(u16, Json)> {
        self.post(&format!("/v1/keys/s/{key}:begin"), &json!({}))
    }

    /// Runs the request of a key to its end.
    pub fn finish_key(&self, key: &str) -> Option<()> {
        let owner = self.begin_key(key)?.1["owner"].take();
        let end = json!({ "owner": owner, "end": "done", "response": { "status": 200 } });
        let (status, answer) = self.post(&format!("/v1/keys/s/{key}:complete"), &end)?;
        assert_eq!(status, 200, "{answer}");
        Some(())
    }
}
