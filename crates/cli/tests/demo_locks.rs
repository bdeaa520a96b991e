//! `handfast demo locks`: workers are paused and the node is killed, on a small scale.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::process::CommandExt as _,
    path::Path,
    process::Stdio,
};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use crate::{handfast, run};

#[test]
fn no_increment_is_lost_while_holders_are_late() {
    let args = ["--increments", "60", "--pauses", "2", "--kills", "1", "--seed", "7", "--json"];
    let (code, out, err) = run(&[&["demo", "locks"], &args[..]].concat());
    assert_eq!(code, 0, "{out}\n{err}");
    let report: Value = serde_json::from_str(&out).expect(&err);
    for (what, count) in [("acknowledged", 60), ("number", 60), ("pauses", 2), ("kills", 1)] {
        assert_eq!(report[what], count, "{what}: {out}");
    }
    // The guard was needed.
    assert!(report["refused"].as_u64().unwrap() > 0, "{out}");
}

#[test]
fn an_interrupted_demo_leaves_nothing() {
    let Some(()) = crate::linux() else { return };
    let dir = tempfile::tempdir().unwrap();
    let mut command = handfast(&["demo", "locks", "--increments", "1000", "--pauses", "1000"]);
    command.env("TMPDIR", dir.path()).stderr(Stdio::piped()).process_group(0);
    let mut demo = command.spawn().unwrap();
    let mut lines = BufReader::new(demo.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("was paused")));
    assert!(!processes(dir.path()).is_empty());
    // As Ctrl-C does it: the node gets the signal, too.
    kill_process_group(Pid::from_child(&demo), Signal::INT).unwrap();
    let rest: Vec<_> = lines.collect();
    assert_eq!(demo.wait().unwrap().code(), Some(1), "{rest:?}");
    assert!(rest.last().unwrap().contains("interrupted"), "{rest:?}");
    assert_eq!(processes(dir.path()), [""; 0]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

/// The command lines of the processes that were told to use this directory.
fn processes(dir: &Path) -> Vec<String> {
    let all = fs::read_dir("/proc").unwrap().map(|entry| entry.unwrap().path().join("cmdline"));
    let all = all.filter_map(|file| fs::read_to_string(file).ok());
    all.filter(|line| line.contains(dir.to_str().unwrap())).collect()
}
