//! `handfast demo cluster`: the owner is killed and paused, on a small scale.

use std::{
    fs::{self, Permissions},
    io::{BufRead as _, BufReader},
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::Path,
    process::{Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use tempfile::TempDir;
use xtask::{
    process::{Interrupt, output},
    servers::{Options, POSTGRES, Servers},
};

use crate::{ended, handfast, run};

/// Whether PostgreSQL is installed, as it is for the test servers.
fn has_postgres() -> bool {
    handfast_testkit::server_url("HANDFAST_TEST_POSTGRES").is_some()
}

/// The demo, and the directory of its temporary files.
fn demo(flags: &[&str]) -> (Command, TempDir) {
    let open = Permissions::from_mode(0o755);
    let directory = tempfile::Builder::new().permissions(open).tempdir().unwrap();
    let mut command = handfast(&[&["demo", "cluster", "--seed", "7"], flags].concat());
    command.env("TMPDIR", directory.path()).current_dir(directory.path());
    (command, directory)
}

/// No file is left in the directory, and no process that works in it.
fn assert_nothing_is_left(directory: &Path) {
    assert_eq!(fs::read_dir(directory).unwrap().count(), 0);
    for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let place = fs::read_link(process.path().join("cwd")).unwrap_or_default();
        assert!(!place.starts_with(directory), "{process:?} still runs");
    }
}

#[test]
fn standbys_finish_what_killed_and_paused_owners_leave() {
    if !has_postgres() {
        return;
    }
    let (mut demo, directory) =
        demo(&["--transfers", "600", "--kills", "1", "--pauses", "1", "--json"]);
    let (code, out, err) = ended(demo.output().unwrap());
    assert_eq!(code, 0, "{out}\n{err}");
    let report: Value = serde_json::from_str(&out).expect(&err);
    assert_eq!(report["money_before"], 200_000);
    assert_eq!(report["money_after"], 200_000);
    assert!(report["committed"].as_u64().unwrap() > 300, "{out}");
    let take_overs = report["take_overs"].as_array().unwrap();
    assert_eq!(take_overs.iter().map(|one| &one["how"]).collect::<Vec<_>>(), ["killed", "paused"]);
    for one in take_overs {
        assert_ne!(one["from"], one["to"]);
        assert!(one["left_in_doubt"].as_u64().unwrap() > 0, "{out}");
    }
    assert_nothing_is_left(directory.path());
}

#[test]
fn an_interrupt_leaves_nothing_here_or_in_given_databases() {
    if !has_postgres() {
        return;
    }
    // A server of its own, since the schemas of other tests come and go.
    let servers = Servers::start(&Options::of([&POSTGRES]), &Interrupt::default()).unwrap();
    let url = &servers.0[0].url;
    let contents = || {
        let sql = "SELECT (SELECT count(*) FROM pg_namespace), (SELECT count(*) FROM pg_class),
                   (SELECT count(*) FROM pg_prepared_xacts)";
        output(handfast_testkit::system_command("psql").args(["-XAtc", sql, url])).unwrap()
    };
    let before = contents();
    let (a, b) = (format!("a={url}"), format!("b={url}"));
    for given in [&["--store", url][..], &["--resource", &a, "--resource", &b]] {
        let (mut demo, directory) = demo(&[given, &["--kills", "0", "--pauses", "20"]].concat());
        let mut child = demo.process_group(0).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
        assert!(lines.any(|line| line.starts_with("paused the owner")));
        assert_ne!(contents(), before);
        // As a terminal does it.
        kill_process_group(Pid::from_child(&child), Signal::INT).unwrap();
        let rest: String = lines.collect();
        assert_eq!(child.wait().unwrap().code(), Some(1), "{rest}");
        assert!(rest.contains("interrupted") && !rest.contains("failed"), "{rest}");
        assert_eq!(contents(), before);
        assert_nothing_is_left(directory.path());
    }
}

#[test]
fn it_says_what_to_do_without_postgresql() {
    let (mut demo, directory) = demo(&["--postgres-dir", "."]);
    let (code, _, err) = ended(demo.output().unwrap());
    assert_eq!(code, 1, "{err}");
    assert!(err.contains("needs PostgreSQL") && err.contains("--store"), "{err}");
    assert_nothing_is_left(directory.path());
    let (code, _, err) = run(&["demo", "cluster", "--store", "mysql://root:secret@127.0.0.1/a"]);
    assert_eq!(code, 2, "{err}");
    assert!(err.contains("--store") && !err.contains("secret"), "{err}");
}
