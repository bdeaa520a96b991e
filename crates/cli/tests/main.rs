//! The `handfast` command, run as users run it.
#![allow(clippy::unwrap_used)]

mod backup;
mod barrier;
mod config_check;
mod cut;
mod demo;
mod demo_cluster;
mod demo_locks;
mod demo_saga;
mod destroy;
mod flow;
mod group;
mod import;
mod import_files;
mod init;
mod key;
// They read the states of processes in `/proc`.
#[cfg(all(feature = "kill-points", target_os = "linux"))]
mod kill;
mod limits;
mod live;
mod lock;
mod lost;
mod manual;
mod monitoring;
mod node;
mod projection;
mod proof;
mod random;
mod reference;
mod released;
mod restore;
mod route_retries;
mod saga;
mod saga_lint;
mod saga_test;
mod schema;
mod search;
mod serve;
mod service;
mod show;
mod start;
mod status;
mod stream;
mod tables;
mod tx;
mod usage;
mod workers;

use std::process::{Command, Output};

const HANDFAST: &str = env!("CARGO_BIN_EXE_handfast");

/// The command, without the variables of whoever runs the tests.
fn handfast(args: &[&str]) -> Command {
    program(HANDFAST, args)
}

/// Another program, in the same way.
fn program(path: &str, args: &[&str]) -> Command {
    let mut command = handfast_testkit::system_command(path);
    command.args(args);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("HANDFAST_") {
            command.env_remove(name);
        }
    }
    command
}

/// Whether a test can start PostgreSQL and MariaDB, as the addresses of the test servers show.
fn has_databases() -> bool {
    ["HANDFAST_TEST_POSTGRES", "HANDFAST_TEST_MYSQL"]
        .iter()
        .all(|name| handfast_testkit::server_url(name).is_some())
}

/// Skips a test that reads `/proc`, on a system that has none.
fn linux() -> Option<()> {
    if cfg!(target_os = "linux") { Some(()) } else { handfast_testkit::skip("it needs Linux") }
}

#[cfg(all(feature = "kill-points", not(target_os = "linux")))]
#[test]
fn the_kill_tests_are_reported_as_not_run() {
    assert_eq!(linux(), None);
}

/// Its exit code, stdout and stderr.
fn ended(output: Output) -> (i32, String, String) {
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn run(args: &[&str]) -> (i32, String, String) {
    ended(handfast(args).output().unwrap())
}
