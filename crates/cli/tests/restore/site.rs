//! A node with a shard `bank` and a service `shop`, which outlive it.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{Read as _, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use axum::{Router, extract::Request};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::{ended, handfast};

/// How often each call was made, by gid and path.
pub type Calls = BTreeMap<String, u32>;

pub struct Site {
    pub api: Api,
    node: Option<Process>,
    shard: Process,
    resources: [String; 2],
    calls: Arc<Mutex<Calls>>,
    _service: tokio::runtime::Runtime,
    dir: TempDir,
}

/// Dropped, it is killed.
pub struct Process(pub Child);

/// The address of a node.
#[derive(Clone)]
pub struct Api(String);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits until something is true.
pub fn until(mut is_true: impl FnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(60);
    while !is_true() {
        assert!(Instant::now() < end, "it did not happen");
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-R").args([from, to]).status().unwrap().success());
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

/// Starts a server that writes to `log`. Returns its address, unless it ends first.
fn launch(args: &[&str], log: &Path) -> (Process, Option<String>) {
    let mut command = handfast(&[args, &["--listen", "127.0.0.1:0"]].concat());
    let mut process = Process(command.stderr(File::create(log).unwrap()).spawn().unwrap());
    let mut address = None;
    until(|| {
        let said = fs::read_to_string(log).unwrap();
        let mut lines = said.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let listens = lines.find(|line| line.contains("listen"));
        address = listens.and_then(|line| line.split_once("127.0.0.1:")).map(|(_, rest)| {
            format!("127.0.0.1:{}", rest.split(|c: char| !c.is_ascii_digit()).next().unwrap())
        });
        address.is_some() || process.0.try_wait().unwrap().is_some()
    });
    (process, address)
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
        let args = ["shard", "--data-dir", data.to_str().unwrap()];
        let (shard, address) = launch(&args, &dir.path().join("shard.log"));
        let resources = [shop, format!("bank=http://{}", address.unwrap())];
        let api = Api(String::new());
        let mut site = Self { api, node: None, shard, resources, calls, _service: service, dir };
        site.start("data");
        site
    }

    /// Gives `bank` another address, from the next start on.
    pub fn move_bank(&mut self, url: &str) {
        self.resources[1] = format!("bank={url}");
    }

    pub fn signal_bank(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.shard.0), signal).unwrap();
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn serve(&self, data: &str) -> (Process, Option<String>) {
        let (data, [shop, bank]) = (self.path(data), &self.resources);
        let data = data.to_str().unwrap();
        let args = ["serve", "--data-dir", data, "--resource", shop, "--resource", bank];
        launch(&args, &self.path("node.log"))
    }

    /// Kills the node, starts one on this directory, and waits until it is ready.
    pub fn start(&mut self, data: &str) {
        self.kill();
        let (node, address) = self.serve(data);
        self.api = Api(address.unwrap_or_else(|| panic!("{}", self.said())));
        self.node = Some(node);
        until(|| self.api.send("GET", "/readyz", "").is_some_and(|(status, _)| status == 200));
    }

    /// Why a node does not start on this directory.
    pub fn refusal(&self, data: &str) -> String {
        assert_eq!(self.serve(data).1, None, "it has started");
        self.said()
    }

    pub fn kill(&mut self) {
        self.node = None;
    }

    /// The log of the last node.
    pub fn said(&self) -> String {
        fs::read_to_string(self.path("node.log")).unwrap()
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
        self.send_with(method, path, "", body)
    }

    /// The same with further lines of headers.
    pub fn send_with(
        &self,
        method: &str,
        path: &str,
        headers: &str,
        body: &str,
    ) -> Option<(u16, Json)> {
        let (mut socket, mut answer) = (TcpStream::connect(&self.0).ok()?, String::new());
        let (host, length) = (&self.0, body.len());
        let request = format!(
            "{method} {path} HTTP/1.0\r\nhost: {host}\r\ncontent-type: application/json\r\n\
             {headers}content-length: {length}\r\n\r\n{body}"
        );
        socket
            .write_all(request.as_bytes())
            .and_then(|()| socket.read_to_string(&mut answer))
            .ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        Some((
            head.split(' ').nth(1)?.parse().ok()?,
            serde_json::from_str(body).unwrap_or_default(),
        ))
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
