//! The program is killed in the middle of its work, and its books are right in the end.
#![allow(clippy::unwrap_used)]

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
};

const TRANSFERS: usize = 200;

fn program(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_handfast-example-embedded"));
    command.arg(directory).args(["--transfers", &TRANSFERS.to_string()]);
    command
}

/// Keeps how a transfer ended, and checks that no earlier run has said otherwise.
fn note(endings: &mut BTreeMap<String, String>, line: &str) {
    let (gid, ending) = line.split_once(' ').unwrap();
    assert_eq!(endings.entry(gid.into()).or_insert_with(|| ending.into()), ending, "{gid}");
}

#[test]
fn the_books_are_right_after_kill_9() {
    let (directory, mut endings) = (tempfile::tempdir().unwrap(), BTreeMap::new());
    for ended in [1, 20, 45, 70, 100] {
        let mut child = program(directory.path()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        while endings.len() < ended {
            note(&mut endings, &lines.next().expect("it runs").unwrap());
        }
        child.kill().unwrap();
        assert_eq!(child.wait().unwrap().code(), None, "it was killed before its end");
    }
    let output = program(directory.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    let (lines, books) = text.trim_end().rsplit_once('\n').unwrap();
    lines.lines().for_each(|line| note(&mut endings, line));
    assert_eq!(endings.len(), TRANSFERS);

    let is_committed = |number: &i64| endings[&format!("transfer-{number}")] == "committed";
    let committed: Vec<i64> = (1..=TRANSFERS as i64).filter(is_committed).collect();
    assert!(committed.len() > TRANSFERS / 2 && committed.iter().all(|number| number % 7 != 0));
    let moved: i64 = committed.iter().map(|n| (1 + n % 50) * (n % 2 * 2 - 1)).sum();
    let (count, north, south) = (committed.len(), 10_000 + moved, 10_000 - moved);
    let right =
        format!("the books are right: {count} transfers, north has {north}, south has {south}");
    assert_eq!(books, right);
}

#[test]
fn the_saga_in_one_file_runs_each_order_once_and_undoes_a_refused_one() {
    let directory = tempfile::tempdir().unwrap();
    let order = |gid, amount| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_handfast-example-embedded-order"));
        let output = command.arg(directory.path()).args([gid, amount]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(order("a", "30"), "reserved\ncharged\ncommitted: parcel for a\n");
    assert_eq!(order("a", "30"), "committed: parcel for a\n");
    let refused = order("b", "500");
    assert!(refused.starts_with("reserved\nreleased\naborted: "), "{refused}");
}

#[test]
fn the_manual_shows_the_saga_in_one_file() {
    let page = include_str!("../../../docs/how-to/embed.md");
    assert!(page.contains(include_str!("../src/bin/order.rs")));
}
