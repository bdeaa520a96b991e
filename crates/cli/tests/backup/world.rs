//! A directory in which commands run, and servers with something in every part.

use std::{io::Read as _, net::TcpStream, path::PathBuf, process::Command};

use handfast_testkit::{Node, http};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{ended, handfast};

pub struct World(TempDir);

/// A node, or the admin port of a proxy. Dropped, it is killed.
pub struct Server(Node);

impl World {
    pub fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The words of the line are the arguments.
    pub fn command(&self, line: &str) -> Command {
        let mut command = handfast(&Vec::from_iter(line.split(' ')));
        command.current_dir(self.0.path());
        command
    }

    /// Runs a command that must succeed, and returns its stdout.
    pub fn ok(&self, line: &str) -> String {
        let (code, out, err) = ended(self.command(line).output().unwrap());
        assert_eq!(code, 0, "{line}: {err}");
        out
    }

    /// Runs a command that must fail with this code and these words.
    pub fn fails(&self, line: &str, exit: i32, words: &str) {
        let (code, _, err) = ended(self.command(line).output().unwrap());
        assert!(code == exit && err.contains(words), "{line}: {code} {err}");
    }

    pub fn serve_command(&self, dir: &str) -> Command {
        self.command(&format!("serve --data-dir {dir} --listen 127.0.0.1:0"))
    }

    pub fn serve(&self, dir: &str) -> Server {
        Server::start(self.serve_command(dir))
    }

    /// A node must not start on the directory. One that does is killed.
    pub fn refuses_to_start(&self, dir: &str, words: &str) {
        let log = Node::try_start(self.serve_command(dir)).expect_err("it must not start");
        assert!(log.contains(words), "{log}");
    }
}

impl Server {
    pub fn start(command: Command) -> Self {
        Self(Node::start(command))
    }

    /// The flag that names it.
    pub fn flag(&self) -> String {
        format!("--server {}", self.0.url)
    }

    /// Sends a request such as `GET /v1/locks`, and returns when the status has come.
    pub fn begin(&self, request: &str, body: &Value) -> (u16, TcpStream) {
        let mut socket =
            http::begin(&self.0.address, request, &[], &http::json_body(body)).unwrap();
        let mut status = [0; 12];
        socket.read_exact(&mut status).unwrap();
        (str::from_utf8(&status[9..]).unwrap().parse().unwrap(), socket)
    }

    pub fn ask(&self, request: &str, body: &Value) -> (u16, Value) {
        let response = self.0.send(request, &http::json_body(body)).unwrap();
        (response.status, response.body)
    }

    pub fn ok(&self, request: &str, body: &Value) -> Value {
        let (status, answer) = self.ask(request, body);
        assert!(status < 300, "{request}: {answer}");
        answer
    }

    pub fn get(&self, path: &str) -> Value {
        self.ok(&format!("GET /v1/{path}"), &Value::Null)
    }

    /// Takes a lock, and returns its token.
    pub fn lock(&self, name: &str) -> u64 {
        let request = format!("POST /v1/locks/{name}:acquire");
        self.ok(&request, &json!({ "ttl_ms": 600_000 }))["token"].as_u64().unwrap()
    }

    /// Appends an event with personal data of a subject.
    pub fn append(&self, stream: &str, subject: &str) {
        let event =
            json!({ "stream": stream, "type": "Paid", "personal": { subject: { "pin": 7 } } });
        self.ok("POST /v1/events:append", &json!({ "events": [event] }));
    }

    /// Appends 16 MB: more than the buffers of a connection hold.
    pub fn append_much(&self) {
        let event = json!({ "stream": "large", "type": "Large", "data": "x".repeat(500_000) });
        (0..32)
            .for_each(|_| drop(self.ok("POST /v1/events:append", &json!({ "events": [event] }))));
    }

    pub fn forget(&self, subject: &str) {
        self.ok(&format!("POST /v1/subjects/{subject}:forget"), &json!({ "reason": "asked" }));
    }

    /// Uses every feature.
    pub fn fill(&self) {
        let versions = json!([{ "schema": {} }]);
        self.ok("POST /v1/schemas", &json!({ "type": "Paid", "versions": versions }));
        self.ok("POST /v1/retention:set", &json!({ "prefix": "old-", "max_count": 5 }));
        self.append("order", "ada");
        self.append("order", "bob");
        self.forget("bob");
        let events = json!([{ "stream": "account", "type": "Opened" }]);
        let branches = json!([{ "name": "a", "resource": "events", "events": events }]);
        let begin = json!({ "gid": "t-1", "ack": "applied", "branches": branches });
        self.ok("POST /v1/transactions", &begin);
        self.ok(
            "PUT /v1/sagas/open",
            &json!({ "name": "open", "version": 1, "branches": branches }),
        );
        self.ok("PUT /v1/groups/billing", &json!({}));
        let lease = &self.ok("POST /v1/groups/billing:take", &json!({ "worker": "w" }))["lease"];
        self.ok("POST /v1/groups/billing:done", &json!({ "lease": lease }));
        self.lock("held");
        let owner = &self.ok("POST /v1/keys/pay/k:begin", &json!({}))["owner"];
        let response = json!({ "status": 201, "body": "paid" });
        self.ok("POST /v1/keys/pay/k:complete", &json!({ "owner": owner, "response": response }));
    }

    /// Checks what [`Server::fill`] has made, but for what expires.
    pub fn check_lasting(&self) {
        let events = &self.get("streams/order")["events"];
        let personal = [0, 1].map(|at| &events[at]["personal"]);
        assert_eq!(personal, [&json!({ "ada": { "pin": 7 } }), &json!({ "bob": null })]);
        assert_eq!(self.get("streams/account")["events"][0]["type"], "Opened");
        assert_eq!(self.get("transactions/t-1")["outcome"], "committed");
        assert!(self.get("sagas/open").to_string().contains("Opened"));
        assert!(self.get("schemas").to_string().contains("Paid"));
        assert!(self.get("retention").to_string().contains("old-"));
        let taken = self.ok("POST /v1/groups/billing:take", &json!({ "worker": "w" }));
        assert!(!taken.to_string().contains("order"), "they were handled: {taken}");
    }

    /// Checks all that [`Server::fill`] has made.
    pub fn check(&self) {
        self.check_lasting();
        assert_eq!(self.get("locks/held")["holders"].as_array().unwrap().len(), 1);
        assert_eq!(self.ok("POST /v1/keys/pay/k:begin", &json!({}))["response"]["body"], "paid");
    }
}
