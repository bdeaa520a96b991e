//! The audit trail through kills, backups and moves.

use serde_json::{Value, json};

use super::world::{Server, World};

/// The result and the command of each entry, the newest first.
fn trail(world: &World, node: &Server) -> Vec<String> {
    let page = world.ok(&format!("audit --all --json {}", node.flag()));
    let page: Value = serde_json::from_str(&page).unwrap();
    let text = |entry: &Value, field: &str| entry[field].as_str().unwrap().to_owned();
    let line = |entry| format!("{} {}", text(entry, "result"), text(entry, "command"));
    page["entries"].as_array().unwrap().iter().map(line).collect()
}

#[cfg(feature = "kill-points")]
#[test]
fn a_command_that_is_cut_off_by_a_kill_is_listed_as_unknown() {
    for (stop, is_kept) in [("before_command", true), ("after_command", false)] {
        let world = World::new();
        let mut serve = world.serve_command("a");
        serve.env("HANDFAST_KILL_AT", stop);
        let node = Server::start(serve);
        node.append("order", "ada");
        let forget = format!("subject forget ada --reason asked --yes {}", node.flag());
        assert!(!world.command(&forget).output().unwrap().status.success());
        drop(node);

        let node = world.serve("a");
        assert_eq!(trail(&world, &node), ["unknown POST /v1/subjects/{name}:forget"]);
        let is_there = node.get("streams/order").to_string().contains("pin");
        assert_eq!(is_there, is_kept, "{stop}");
        let shown = world.ok(&format!("audit --result unknown --since 1h {}", node.flag()));
        assert!(shown.contains("anonymous  unknown  POST /v1/subjects/ada:forget"), "{shown}");
        assert!(shown.trim_end().ends_with("asked"), "{shown}");
    }
}

#[test]
fn a_backup_and_a_move_have_the_trail() {
    let world = World::new();
    let node = world.serve("a");
    node.ok("POST /v1/retention:set", &json!({ "prefix": "old-", "max_count": 5 }));
    world.ok(&format!("backup file --with-keys {}", node.flag()));
    let set = "done POST /v1/retention:set";
    assert_eq!(trail(&world, &node), ["done GET /v1/backup", set]);
    drop(node);

    world.ok("backup moved --move --data-dir a");
    world.ok("restore moved --move --data-dir b");
    assert_eq!(trail(&world, &world.serve("b")), ["done GET /v1/backup", set]);

    world.ok("restore file --data-dir c");
    let node = world.serve("c");
    world.ok(&format!("loss resume --reason looked {}", node.flag()));
    let after_loss = ["done POST /v1/loss:resume", "unknown GET /v1/backup", set];
    assert_eq!(trail(&world, &node), after_loss);
}

/// The sample is never made again.
#[test]
fn the_first_entries_are_restored() {
    let world = World::new();
    std::fs::write(world.path("file"), include_bytes!("audit.backup")).unwrap();
    world.ok("restore file --data-dir a");
    let node = world.serve("a");
    let entries = &node.get("audit")["entries"];
    let first = json!({ "id": 2, "at_ms": 1_798_327_730_506_u64, "by": "anonymous",
        "command": "POST /v1/transactions:abort", "arguments": { "filter.prefix": "held-" },
        "reason": "wrong batch", "request_id": "r-1", "result": "done", "taken": ["held-1"] });
    assert_eq!(entries[3], first);
    assert_eq!([&entries[2]["target"], &entries[2]["code"]], ["nobody", "no_such_transaction"]);
    assert_eq!(node.get("retention")["rules"], json!([{ "prefix": "old-", "max_count": 5 }]));
}
