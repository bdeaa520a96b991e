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
#[cfg(feature = "kill-points")]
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
mod reference;
mod released;
mod restore;
mod route_retries;
mod saga;
mod saga_test;
mod schema;
mod search;
mod serve;
mod service;
mod show;
mod start;
mod status;
mod stream;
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
    let mut command = Command::new(path);
    command.args(args);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("HANDFAST_") {
            command.env_remove(name);
        }
    }
    command
}

/// Its exit code, stdout and stderr.
fn ended(output: Output) -> (i32, String, String) {
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn run(args: &[&str]) -> (i32, String, String) {
    ended(handfast(args).output().unwrap())
}
