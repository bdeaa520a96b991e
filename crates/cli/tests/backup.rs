//! `backup`, `backup verify` and `restore` with real nodes.

mod audit;
#[cfg(feature = "kill-points")]
mod kills;
mod store;
mod world;

use std::{fs, os::unix::fs::PermissionsExt as _, process::Stdio};

use serde_json::{Value, json};

use self::world::{Server, World};
use crate::ended;

#[test]
fn a_running_node_is_restored_with_every_feature() {
    let world = World::new();
    let node = world.serve("a");
    node.fill();
    let backup = format!("backup file --with-keys {}", node.flag());
    let written: Value = serde_json::from_str(&world.ok(&format!("{backup} --json"))).unwrap();
    assert_eq!(fs::metadata(world.path("file")).unwrap().permissions().mode() & 0o777, 0o600);
    let verified = world.ok("backup verify file --json");
    assert_eq!(serde_json::from_str::<Value>(&verified).unwrap(), written);
    world.fails(&backup, 2, "file exists");
    world.ok(&format!("{backup} --overwrite"));
    world.fails("backup other --data-dir a", 1, "is in use");
    world.fails("backup other --data-dir nowhere", 2, "is not the data directory");
    assert!(["nowhere", "other", "other.partial"].iter().all(|name| !world.path(name).exists()));
    let lost_token = node.lock("later");
    drop(node);

    world.fails("restore file --data-dir a", 1, "it is not empty");
    world.fails("restore file --data-dir b --move", 2, "is a backup");
    fs::create_dir_all(world.path("b/lost+found")).unwrap();
    world.ok("restore file --data-dir b");
    world.fails("restore file --data-dir b", 1, "was finished before");
    let node = world.serve("b");
    node.ok("POST /v1/loss:resume", &json!({ "reason": "looked" }));
    node.check();
    assert!(node.lock("later") > lost_token);
}

#[test]
fn a_stopped_node_goes_through_pipes() {
    let world = World::new();
    world.serve("a").fill();
    for (reader, says) in
        [("backup verify -", "ok: backup"), ("restore - --data-dir b", "restored")]
    {
        let mut writer = world.command("backup - --with-keys --data-dir a");
        let mut writer = writer.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let read = world.command(reader).stdin(writer.stdout.take().unwrap()).output().unwrap();
        let (code, out, err) = ended(read);
        assert!(writer.wait().unwrap().success() && code == 0 && out.starts_with(says), "{err}");
    }
    world.serve("b").check_lasting();
    world.serve("a").check();

    // A reader that has gone has no backup.
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let (code, _, err) =
        ended(world.command("backup - --with-keys --data-dir a").stdout(writer).output().unwrap());
    assert!(code == 1 && err.contains("failed to write"), "{err}");
}

#[test]
fn a_newer_file_of_keys_keeps_a_subject_forgotten() {
    let world = World::new();
    let node = world.serve("a");
    node.fill();
    let written = world.ok(&format!("backup old --keys-file old.keys --json {}", node.flag()));
    assert_eq!(written, world.ok("backup verify old --json"));
    assert!(!world.ok("backup verify old").lines().any(|line| line.starts_with("subjects")));
    world.fails(&format!("backup unsaid {}", node.flag()), 2, "--keys-file, or say --with-keys");
    assert!(!world.path("unsaid").exists() && !world.path("unsaid.partial").exists());
    node.forget("ada");
    world.ok(&format!("backup new.keys --only-keys {}", node.flag()));
    world.ok(&format!("backup new --with-keys {}", node.flag()));
    drop(node);
    world.fails("restore old --data-dir b", 2, "in a file of their own");
    world.fails("restore old.keys --data-dir b", 2, "has only the keys");
    world.fails("restore old --keys-file new --data-dir b", 2, "is not a file of keys");
    world.fails("restore new --keys-file old.keys --data-dir b", 2, "is older");
    assert!(!world.path("b").exists());

    world.ok("restore old --keys-file old.keys --data-dir b");
    world.serve("b").check_lasting();
    world.ok("restore old --keys-file new.keys --data-dir c");
    let node = world.serve("c");
    assert_eq!(node.get("streams/order")["events"][0]["personal"], json!({ "ada": null }));
    // Read models are told, though the event that said so is lost.
    let last = &node.get("streams/account")["events"][0]["position"];
    let told = node.get(&format!("events?after={last}&wait_ms=30000"));
    assert_eq!(told["events"][0]["data"], json!({ "subject": "ada" }));
    world.ok("restore old --without-keys --data-dir d");
    let (_, problem) = world.serve("d").ask("GET /v1/streams/order", &Value::Null);
    assert_eq!(problem["code"], "subject_key_lost");
}

#[test]
fn a_moved_node_goes_on_where_it_was() {
    let world = World::new();
    let node = world.serve("a");
    node.fill();
    let events = json!([{ "stream": "held", "type": "Held" }]);
    let branches = json!([{ "name": "a", "resource": "events", "events": events }]);
    let open = json!({ "gid": "t-2", "open": true, "deadline_ms": 600_000, "branches": branches });
    node.ok("POST /v1/transactions", &open);
    let events = node.get("events");
    drop(node);
    world.fails("backup - --move --data-dir a", 2, "cannot go to a pipe");
    world.ok("backup file --move --data-dir a");
    world.refuses_to_start("a", "moved.json");
    world.fails("backup second --move --data-dir a", 2, "is not a file of that move");
    world.fails("restore file --data-dir b", 2, "--as-backup");
    world.ok("restore file --data-dir b --move");
    world.fails("restore file --data-dir c --move", 2, "has no seal");

    let node = world.serve("b");
    assert_eq!(node.get("events"), events);
    node.check();
    node.append("later", "ada");
    assert_eq!(node.get("streams/later")["events"][0]["position"], 5);
    assert_eq!(node.ok("POST /v1/transactions/t-2:commit", &json!({}))["outcome"], "committed");
    drop(node);
    fs::remove_file(world.path("a/moved.json")).unwrap();
    world.serve("a").check();
}

#[test]
fn a_proxy_is_backed_up_at_its_admin_address() {
    let world = World::new();
    let proxy = |dir: &str| {
        let addresses = "--listen 127.0.0.1:0 --admin 127.0.0.1:0 --upstream http://127.0.0.1:1";
        Server::start(world.command(&format!("proxy {addresses} --caller nobody --data-dir {dir}")))
    };
    let first = proxy("a");
    first.ok("POST /v1/keys/proxy/k:begin", &json!({ "lease_ms": 600_000 }));
    world.ok(&format!("backup running {}", first.flag()));
    drop(first);
    world.ok("backup stopped --data-dir a --move");
    for (restore, dir) in [("running", "b"), ("stopped --move", "c")] {
        world.ok(&format!("restore {restore} --data-dir {dir}"));
        assert_eq!(proxy(dir).get("keys/proxy/k")["runs"].as_array().unwrap().len(), 1);
    }
}

#[test]
fn readers_that_stall_hold_up_only_other_backups() {
    let world = World::new();
    let node = world.serve("a");
    node.append_much();
    let stalled = [(); 2].map(|()| node.begin("GET /v1/backup", &Value::Null));
    assert_eq!([stalled[0].0, stalled[1].0], [200, 200]);
    world.fails(&format!("backup file --with-keys {}", node.flag()), 4, "2 backups are running");
    node.fill();
    drop(stalled);
    // The node frees their places when it next writes to them.
    let is_free = |_| node.begin("GET /v1/backup?only_keys=true", &Value::Null).0 == 200;
    assert!((0..10_000).any(is_free));
}

#[test]
fn a_damaged_file_is_refused_with_the_place() {
    let world = World::new();
    world.serve("a").fill();
    world.ok("backup file --with-keys --data-dir a");
    let mut bytes = fs::read(world.path("file")).unwrap();
    let event = bytes.windows(7).rposition(|window| window == b"account").unwrap();
    fs::write(world.path("cut"), &bytes[..event]).unwrap();
    world.fails(
        "backup verify cut",
        1,
        &format!("cut off (in the part `events`, at byte {event})"),
    );
    bytes[event] ^= 1;
    fs::write(world.path("file"), bytes).unwrap();
    world.fails("restore file --data-dir b", 1, "is damaged");
    world.refuses_to_start("b", "a restore into it is not finished");
}

/// The sample has what [`Server::fill`] makes. It is never made again.
#[test]
fn the_first_format_is_restored() {
    let world = World::new();
    fs::write(world.path("file"), include_bytes!("backup/format-1.backup")).unwrap();
    world.ok("restore file --data-dir a");
    world.serve("a").check_lasting();
}

/// The sample's flow has waited for `B` when its runs began, and waits for `C` now. So runs that
/// were made again from the events would differ. It is never made again.
#[test]
fn the_first_flows_are_restored() {
    let world = World::new();
    fs::write(world.path("file"), include_bytes!("backup/flows.backup")).unwrap();
    world.ok("restore file --data-dir a");
    let node = world.serve("a");
    assert_eq!(node.get("flows/order")["definition"]["completed"][0], "C");
    assert_eq!(node.get("flows/order/runs/o1")["expected"][0]["missing"][0], "B");
    assert_eq!(node.get("flows/order/runs/o2")["state"], "completed");
}
