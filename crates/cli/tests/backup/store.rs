//! A node moves into the store of a cluster, and back.

use std::fs;

use serde_json::json;
use xtask::{
    process::Interrupt,
    servers::{Options, POSTGRES, Servers},
};

use super::world::{Server, World};

#[test]
fn a_node_moves_into_a_store_and_back() {
    let Some(_) = handfast_testkit::server_url(POSTGRES.variable) else { return };
    let options = Options::of([POSTGRES.in_this_round()]);
    let (world, servers) = (World::new(), Servers::start(&options, &Interrupt::default()).unwrap());
    write_settings(&world);
    let store = format!("--store {} --config cluster.toml", servers.0[0].url);
    let serve = |store: &str| {
        let node = Server::start(world.command(&format!("serve {store} --listen 127.0.0.1:0")));
        // It is answered when the node has taken over.
        node.get("streams/order");
        node
    };

    let node = world.serve("a");
    node.fill();
    run_with_label(&node);
    let (events, token) = (node.get("events"), node.lock("first"));
    drop(node);
    world.ok("backup in --move --data-dir a");
    world.fails("restore in --move --data-dir b --config cluster.toml", 2, "--config");
    world.fails(&format!("backup out {store}"), 1, "has no store");
    world.ok(&format!("restore in --move {store}"));
    world.fails(&format!("restore in --move {store}"), 1, "was finished before");

    let node = serve(&store);
    assert_eq!(node.get("events"), events);
    node.check_lasting();
    check_label(&node);
    node.ok("POST /v1/events:append", &json!({ "events": [{ "stream": "new", "type": "New" }] }));
    let (events, later) = (node.get("events"), node.lock("second"));
    assert!(later > token);
    world.fails(&format!("backup out --move {store}"), 1, "Stop all nodes");
    let open = json!({ "gid": "block", "open": true, "deadline_ms": 600_000 });
    node.ok("POST /v1/transactions", &open);
    world.ok(&format!("backup online --with-keys {}", node.flag()));
    node.ok("POST /v1/transactions/block:abort", &json!({}));
    world.fails(&format!("restore online {store}"), 1, "is not empty");
    drop(node);
    for _ in 0..2 {
        world.ok(&format!("backup out --move {store}"));
    }
    world.fails(&format!("serve {store} --listen 127.0.0.1:0"), 1, "undo_move()");
    world.ok("restore out --move --data-dir b");

    let node = world.serve("b");
    assert_eq!(node.get("events"), events);
    node.check();
    check_label(&node);
    assert!(node.lock("third") > later);
    world.ok(&format!("loss status {}", node.flag()));

    // Unlike a move, a backup comes back with a loss.
    let other = format!("{store} --set store.schema=other");
    world.ok(&format!("restore online {other}"));
    let node = serve(&other);
    assert_eq!(node.get("streams/new")["events"][0]["type"], "New");
    world.fails(&format!("loss status {}", node.flag()), 1, "");
    check_that_the_open_block_can_only_abort(&node);
}

fn write_settings(world: &World) {
    fs::write(world.path("key"), "k".repeat(32)).unwrap();
    let config = "[store]\ndurability = \"single\"\nsubjects_key_file = \"key\"\n";
    fs::write(world.path("cluster.toml"), config).unwrap();
}

fn run_with_label(node: &Server) {
    let run = json!({ "gid": "of-ann", "ack": "applied", "labels": { "customer": "ann" } });
    node.ok("POST /v1/sagas/open:run", &run);
}

fn check_label(node: &Server) {
    let page = node.get("transactions?label=customer%3Dann");
    let lines = page["transactions"].as_array().unwrap();
    assert_eq!(Vec::from_iter(lines.iter().map(|line| &line["gid"])), ["of-ann"]);
}

fn check_that_the_open_block_can_only_abort(node: &Server) {
    let command = |name| node.ask(&format!("POST /v1/transactions/block:{name}"), &json!({})).1;
    assert_eq!(command("retry")["code"], "wrong_state");
    assert_eq!(command("commit")["outcome"], "unknown");
    assert_eq!(command("abort")["outcome"], "unknown");
    assert_eq!(command("retry")["outcome"], "aborted");
}
