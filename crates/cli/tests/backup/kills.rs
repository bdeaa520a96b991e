//! The node or the command dies by SIGKILL during a backup, a restore or a move.

use std::os::unix::process::ExitStatusExt as _;

use super::world::{Server, World};

fn killed(world: &World, line: &str, stop: &str) {
    let output = world.command(line).env("HANDFAST_KILL_AT", stop).output().unwrap();
    assert_eq!(output.status.signal(), Some(9), "{stop}: {output:?}");
}

#[test]
fn a_backup_that_breaks_off_leaves_no_file() {
    let world = World::new();
    let mut serve = world.serve_command("a");
    serve.env("HANDFAST_KILL_AT", "in_backup:30");
    let node = Server::start(serve);
    node.append_much();
    // By then the node has sent more than the buffers of the connection hold.
    world.fails(&format!("backup file --with-keys {}", node.flag()), 1, "in the part `events`");
    assert!(!world.path("file").exists() && !world.path("file.partial").exists());
    drop(node);
    for stop in ["in_backup:3", "before_backup_renamed"] {
        killed(&world, "backup file --with-keys --data-dir a", stop);
        assert!(!world.path("file").exists(), "{stop}");
    }
    world.ok("backup file --with-keys --data-dir a");
    assert!(!world.path("file.partial").exists());
    world.ok("backup verify file");
}

#[test]
fn a_restore_is_repeated_after_a_kill_at_any_stop() {
    let world = World::new();
    world.serve("a").fill();
    world.ok("backup file --keys-file keys --data-dir a");
    let restore = "restore file --keys-file keys --data-dir b";
    let parts = (1..=9).map(|part| format!("after_part_restored:{part}"));
    let items = (1..40).step_by(6).map(|item| format!("in_restore:{item}"));
    let ends = ["after_restore_begun", "before_restore_finished"].map(String::from);
    for stop in parts.chain(items).chain(ends) {
        killed(&world, restore, &stop);
        world.refuses_to_start("b", "a restore into it is not finished");
    }
    killed(&world, restore, "after_restore_finished");
    world.fails(restore, 1, "was finished before");
    world.serve("b").check_lasting();
}

#[test]
fn a_killed_move_never_gives_two_live_copies() {
    let stops = ["after_source_marked", "before_backup_renamed:1", "before_backup_renamed:2"];
    for stop in stops {
        let world = World::new();
        world.serve("a").fill();
        let (moves, restore) = (
            "backup file --keys-file keys --move --data-dir a",
            "restore file --keys-file keys --move --data-dir b",
        );
        killed(&world, moves, "before_source_marked");
        world.fails(
            "restore file.partial --keys-file keys.partial --move --data-dir b",
            2,
            "no seal",
        );
        // The source goes on, so what was written before must not be used.
        world.serve("a").append("later", "ada");

        killed(&world, moves, stop);
        world.refuses_to_start("a", "was moved");
        world.ok(moves);
        killed(&world, restore, "before_restore_finished");
        killed(&world, restore, "after_restore_finished");
        world.fails(restore, 1, "was finished before");
        assert!(world.ok("backup verify file").contains("no seal"));
        let node = world.serve("b");
        node.check();
        assert_eq!(node.get("streams/later")["events"][0]["personal"]["ada"]["pin"], 7);
    }
}
