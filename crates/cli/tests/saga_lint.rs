//! `saga lint`, `saga test`, `saga apply` and a node refuse the same definitions.

mod agreement;
mod definitions;

use std::{net::TcpListener, path::Path, thread};

use handfast_testkit::Node;
use serde_json::json;

use crate::{handfast, run};

/// Limits that no test reaches unless every node has them, and a resource of each kind.
/// The resources close each connection: no test needs a branch to succeed.
const SETTINGS: &str = "
transaction.timeout_ms_max = 86400000
limits = { statements_max = 65536, params_max = 65535, text_bytes_max = 1048576 }
[resources]
shop.url = 'service+http://ADDRESS'
bank.url = 'postgres://test@ADDRESS/test'
stock.url = 'http://ADDRESS'
bus = { url = 'nats://ADDRESS', replies = 'replies' }
";

/// The gid of a transaction that the node has run.
const TAKEN_GID: &str = "taken";

/// A node, and a directory for definitions.
struct World {
    node: Node,
    directory: tempfile::TempDir,
}

impl World {
    fn new() -> Self {
        Self::over(tempfile::tempdir().unwrap())
    }

    fn over(directory: tempfile::TempDir) -> Self {
        let resources = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = resources.local_addr().unwrap().to_string();
        thread::spawn(move || resources.incoming().for_each(drop));
        let settings = directory.path().join("handfast.toml");
        std::fs::write(&settings, SETTINGS.replace("ADDRESS", &address)).unwrap();
        let mut command = handfast(&["serve", "--listen", "127.0.0.1:0", "--config"]);
        command.arg(&settings).arg("--data-dir").arg(directory.path().join("data"));
        let node = Node::start(command);
        let wait = json!({ "name": "wait", "kind": "wait", "delay": "0s" });
        let first = json!({ "gid": TAKEN_GID, "branches": [wait] }).to_string();
        assert_eq!(node.send("POST /v1/transactions", &first).unwrap().status, 200);
        Self { node, directory }
    }

    /// Runs `handfast saga` on a definition. Returns the exit code and both outputs.
    fn saga(&self, command: &[&str], definition: &str) -> (i32, String) {
        let file = self.directory.path().join("saga.yaml");
        std::fs::write(&file, definition).unwrap();
        let (before, after) = (["saga", "--server", &self.node.url], [path_text(&file)]);
        let (code, out, err) = run(&[&before[..], command, &after[..]].concat());
        (code, out + &err)
    }
}

fn path_text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// A saga of one step, with more fields for the saga and for the step.
fn trip(of_saga: &str, of_step: &str) -> String {
    format!(
        "name: trip\nversion: 1\ndeadline: 1d\n{of_saga}\nbranches:\n\
         - {{ name: book, resource: shop, kind: step, do: POST /b, undo: DELETE /b, {of_step} }}\n"
    )
}

#[test]
fn each_command_reports_a_mistake_in_the_spelling_of_the_guide() {
    let world = World::new();
    let closed = "input: { properties: { city: {} }, additionalProperties: false }";
    for (definition, message) in [
        (trip("", "retry: { within: 2d }"), "book: `retry.within` is 2d; the limit is 1d"),
        (trip("", "retry: { attempts: 0 }"), "`retry.attempts` is 0; the range is 1 to 1000"),
        (
            trip("", "retry: { first: 1h, cap: 1s }"),
            "`retry.cap` is 1s, less than `retry.first`, which is 1h",
        ),
        (trip("timeout: 36h", ""), "`timeout` is 1d12h; the limit is 1d"),
        (trip("locks: ['seat {{input.id}}']", ""), "a lock cannot be called \"seat \""),
        (
            trip(closed, "").replace("POST /b", "'POST /{{input.ctiy}}'"),
            "`do` uses {{input.ctiy}}, which the schema of `input` does not allow",
        ),
        (
            trip("", "") + "- { name: pay, resource: shop, sql: [[SELECT 1]] }",
            "pay: it uses `shop` as a database, but book uses it as a service",
        ),
    ] {
        for (command, exit) in [(&["lint", "--strict"][..], 1), (&["test"], 2), (&["apply"], 2)] {
            let (code, text) = world.saga(command, &definition);
            assert!(code == exit && text.contains(message), "{command:?}: {code}, {text}");
            assert!(!text.contains("_ms"), "{text}");
        }
    }
}

#[test]
fn a_limit_that_a_setting_can_raise_counts_only_with_settings() {
    let world = World::new();
    let slow = trip("timeout: 1h", "");
    for command in [&["lint", "--strict"][..], &["test"], &["apply"]] {
        let (code, text) = world.saga(command, &slow);
        assert_eq!(code, 0, "{command:?}: {text}");
    }
    let settings = world.directory.path().join("low.toml");
    std::fs::write(&settings, "transaction.timeout_ms_max = 1800000").unwrap();
    let (code, text) = world.saga(&["test", "--config", path_text(&settings)], &slow);
    assert!(code == 2 && text.contains("`timeout` is 1h; the limit is 30m"), "{text}");
}

#[test]
fn only_the_node_knows_the_kind_of_a_resource() {
    let world = World::new();
    let at_database = trip("", "").replace("shop", "bank");
    for command in [&["lint", "--strict"][..], &["test"]] {
        let (code, text) = world.saga(command, &at_database);
        assert_eq!(code, 0, "{command:?}: {text}");
    }
    let (code, text) = world.saga(&["apply"], &at_database);
    assert!(code != 0 && text.contains("`bank` is not a service"), "{text}");
}

#[test]
fn a_stored_version_is_applied_again_after_its_date_has_passed() {
    let wait = json!({ "name": "open", "kind": "wait", "until": "2020-01-01T00:00:00Z" });
    let mut sale = json!({ "name": "sale", "version": 1, "branches": [wait] });
    let stored = json!({ "definition": sale, "findings": [], "applied_at_ms": 1 });
    let directory = tempfile::tempdir().unwrap();
    let sagas = directory.path().join("data/sagas");
    std::fs::create_dir_all(&sagas).unwrap();
    std::fs::write(sagas.join("sale.1.json"), stored.to_string()).unwrap();
    let world = World::over(directory);

    let (code, text) = world.saga(&["apply"], &sale.to_string());
    assert!(code == 0 && text.contains("sale 1 is stored"), "{text}");
    sale["version"] = json!(2);
    let (code, text) = world.saga(&["apply"], &sale.to_string());
    assert!(code == 2 && text.contains("[bad_time]"), "{text}");
}
