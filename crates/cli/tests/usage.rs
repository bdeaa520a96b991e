//! Help, and wrong command lines.

use crate::{ended, handfast, run};

const COMMANDS: &[&[&str]] = &[
    &["serve"],
    &["shard"],
    &["proxy"],
    &["demo"],
    &["demo", "cluster"],
    &["demo", "saga"],
    &["demo", "locks"],
    &["tx", "ls"],
    &["tx", "show"],
    &["tx", "begin"],
    &["tx", "add"],
    &["tx", "commit"],
    &["tx", "abort"],
    &["tx", "retry"],
    &["tx", "edit"],
    &["tx", "resolve"],
    &["tx", "rerun"],
    &["cut"],
    &["saga", "apply"],
    &["saga", "ls"],
    &["saga", "show"],
    &["saga", "lint"],
    &["saga", "run"],
    &["saga", "graph"],
    &["flow", "lint"],
    &["flow", "apply"],
    &["flow", "ls"],
    &["flow", "show"],
    &["flow", "retry"],
    &["flow", "skip"],
    &["flow", "rm"],
    &["lock", "run"],
    &["lock", "ls"],
    &["lock", "show"],
    &["lock", "waits"],
    &["lock", "release"],
    &["lock", "guard"],
    &["workers"],
    &["resource", "ls"],
    &["resource", "check"],
    &["resource", "reconcile"],
    &["backup"],
    &["backup", "verify"],
    &["restore"],
    &["sim"],
    &["check"],
    &["lab"],
    &["barrier", "schema"],
    &["lock", "guard"],
];

#[test]
fn help_is_data_and_its_exit_code_is_0() {
    for command in COMMANDS {
        let (code, out, err) = run(&[*command, &["--help"]].concat());
        assert_eq!((code, err.as_str()), (0, ""));
        assert!(out.contains("Usage: handfast"), "{out}");
        assert!(out.contains("--json"), "{out}");
        assert!(out.contains("\nExamples:\n"), "{out}");
    }
    let (code, out, _) = run(&["--version"]);
    assert_eq!((code, out.starts_with("handfast ")), (0, true));
}

#[test]
fn wrong_command_lines_are_talk_and_exit_with_2() {
    for args in [
        &[][..],
        &["nonsense"],
        &["tx"],
        &["tx", "show"],
        &["tx", "ls", "--limit", "0"],
        &["tx", "ls", "--limit", "5", "--all"],
        &["tx", "resolve", "g", "b", "--outcome", "committed"],
        &["tx", "resolve", "g", "b", "--outcome", "unknown", "--reason", "r"],
        &["tx", "resolve", "g", "b", "--reason", "r"],
        &["tx", "resolve", "g", "b", "--done", "--undone", "--reason", "r"],
        &["tx", "rerun", "g"],
        &["tx", "rerun", "g", "--resource", "r", "--reason", "r"],
        &["resource", "reconcile"],
        &["resource", "reconcile", "r", "--since", "yesterday"],
        &["tx", "abort"],
        &["tx", "abort", "g", "--state", "stuck"],
        &["tx", "abort", "g", "--yes"],
        &["tx", "retry", "--state", "stuck", "--yes", "--dry-run"],
        &["tx", "edit", "g", "b", "--do", "POST /x"],
        &["tx", "edit", "g", "b", "--undo", "POST /x", "--reason", "r"],
        &["tx", "edit", "g", "b", "--branch-file", "f", "--reason", "r"],
        &["tx", "begin", "/nowhere"],
        &["tx", "add", "g", "/nowhere"],
        &["demo", "--transfers", "0"],
        &["check"],
        &["check", "nonsense"],
        &["check", "paxos", "--branches", "0"],
        &["sim", "--steps", "0"],
        &["lab", "nonsense"],
        &["saga", "graph"],
        &["saga", "graph", "x", "--tx", "g"],
        &["saga", "run", "s", "--input", "{"],
        &["flow", "lint"],
        &["flow", "lint", "/nowhere"],
        &["flow", "ls", "--state", "overdue"],
        &["flow", "ls", "f", "--state", "late"],
        &["flow", "rm", "f", "--yes", "--dry-run"],
        &["barrier", "schema"],
        &["barrier", "schema", "--for", "nonsense"],
        &["lock"],
        &["lock", "guard"],
        &["lock", "guard", "--for", "nonsense"],
        &["lab", "--sync-ms", "101"],
        &["demo", "--resource", "one=postgres://x"],
        &["demo", "--resource", "one"],
        &["tx", "ls", "--server", "not an address"],
        &["tx", "ls", "--server", "http://user:secret@127.0.0.1:1"],
        &["tx", "ls", "--token-file", "/nowhere"],
    ] {
        let (code, out, err) = run(args);
        assert_eq!((code, out.as_str()), (2, ""), "{args:?}: {err}");
        assert!(!err.is_empty() && !err.contains("secret"), "{args:?}: {err}");
    }
}

#[test]
fn a_wrong_resource_is_not_repeated_because_it_may_hold_a_password() {
    let (code, _, err) = run(&["serve", "--resource", "=postgres://u:hunter2@h/d"]);
    assert_eq!(code, 2);
    assert!(!err.contains("hunter2"), "{err}");
}

#[test]
fn a_node_that_is_not_there_gives_4_and_a_cure() {
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let server = format!("http://{free}");
    let (code, out, err) = run(&["tx", "ls", "--server", &server]);
    assert_eq!((code, out.as_str()), (4, ""));
    assert!(err.contains("handfast serve"), "{err}");
    let output = handfast(&["--json", "resource", "ls"]).env("HANDFAST_SERVER", server).output();
    let (code, out, err) = ended(output.unwrap());
    assert_eq!((code, out.as_str()), (4, ""));
    let error: serde_json::Value = serde_json::from_str(&err).unwrap();
    assert_eq!(error["exit"], 4);
}

#[test]
fn the_barriers_table_is_written_for_every_database() {
    for database in ["postgres", "postgresql", "mysql", "mariadb", "sqlite"] {
        let (code, out, err) = run(&["barrier", "schema", "--for", database]);
        assert_eq!((code, err.as_str()), (0, ""));
        assert!(out.contains("CREATE TABLE IF NOT EXISTS handfast_barrier"), "{database}: {out}");
    }
}

#[test]
fn the_guard_of_fences_is_written_for_every_system() {
    for (system, creates) in [
        ("postgres", "CREATE TABLE IF NOT EXISTS handfast_fence"),
        ("mariadb", "ENGINE = InnoDB;"),
        ("sqlite", "lock_name TEXT"),
        ("redis", "redis.call"),
    ] {
        let (code, out, err) = run(&["lock", "guard", "--for", system]);
        assert_eq!((code, err.as_str()), (0, ""));
        assert!(out.starts_with("-- ") && out.contains(creates), "{system}: {out}");
        // The statement has placeholders, so it is a comment.
        assert!(system == "redis" || out.contains("--   INSERT INTO handfast_fence"), "{out}");
    }
}

#[test]
fn who_names_no_transaction_is_told_of_filters_too() {
    for verb in ["retry", "abort", "commit"] {
        let (code, _, err) = run(&["tx", verb]);
        assert_eq!(code, 2);
        assert!(err.contains("GID|--state <STATE>|--resource <NAME>"), "{err}");
    }
}

#[test]
fn completions_and_manual_pages_know_the_commands() {
    let (code, out, _) = run(&["completions", "bash"]);
    assert!(code == 0 && out.contains("--older-than"), "{code}");
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("man1");
    assert_eq!(run(&["man", pages.to_str().unwrap()]).0, 0);
    let page = std::fs::read_to_string(pages.join("handfast-saga-rm.1")).unwrap();
    assert!(page.contains(r"\-\-dry\-run"), "{page}");
    assert!(pages.join("handfast.1").exists());
}

#[test]
fn a_busy_port_is_reported_with_its_own_flag() {
    let busy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (busy, dir) = (busy.local_addr().unwrap().to_string(), tempfile::tempdir().unwrap());
    let proxy =
        ["proxy", "--upstream", "http://127.0.0.1:1", "--data-dir", dir.path().to_str().unwrap()];
    let (code, _, err) = run(&[&proxy[..], &["--listen", &busy, "--admin", &busy]].concat());
    assert!(code == 2 && err.contains("--caller nobody"), "{code} {err}");
    let proxy = [&proxy[..], &["--caller", "nobody"]].concat();
    for (flag, other) in [("--admin", "--listen"), ("--listen", "--admin")] {
        let (code, _, err) = run(&[&proxy[..], &[flag, &busy, other, "127.0.0.1:0"]].concat());
        assert!(code == 1 && err.contains(flag) && !err.contains(other), "{code} {err}");
    }
    let (code, _, err) = run(&["demo", "--listen", &busy]);
    assert!(code == 1 && err.contains("--listen"), "{code} {err}");
}
