//! The benchmarks of sessions that are written in the SDKs' own languages.

use std::{path::Path, process::Command};

use super::{Options, RUN_WITHIN};
use crate::{
    Result,
    process::{Interrupt, follow},
    repo,
    servers::{MYSQL, Options as ServerOptions, Servers},
};

/// Each is named `sessions/…`. `go-mysql` is Go's on a real MySQL.
const PARTS: [&str; 5] = ["go", "go-mysql", "python", "typescript", "spring"];

/// Whether this name is one of these benchmarks.
pub fn has(name: &str) -> bool {
    name.strip_prefix("sessions/").is_some_and(|part| PARTS.contains(&part))
}

/// Runs those that are named. Each prints its own table.
pub fn run(options: &Options, binary: &Path, servers: &Servers, stop: &Interrupt) -> Result<()> {
    let is_named = |part: &&str| {
        options.only.iter().any(|name| name == "sessions" || *name == format!("sessions/{part}"))
    };
    for part in PARTS.into_iter().filter(is_named) {
        println!("\nsessions/{part}");
        let mysql =
            (part == "go-mysql").then(|| Servers::start(&ServerOptions::of([&MYSQL]), stop));
        let mysql = mysql.transpose()?;
        let variables = mysql.as_ref().unwrap_or(servers).variables();
        // Two addresses for each kind of database. One MariaDB or MySQL serves as both.
        let addresses = variables.iter().map(|(_, urls)| urls).filter(|urls| urls.contains("://"));
        let pair = |urls: &String| urls.split(',').cycle().take(2).collect::<Vec<_>>().join(",");
        let mut script = Command::new("bash");
        script.args(["-ec", &commands(part, options), "bench"]).args(addresses.map(pair));
        script.current_dir(repo::root().join("sdks")).env("HANDFAST_BINARY", binary);
        let ended = follow(script.envs(variables), stop, RUN_WITHIN, |_, line| println!("{line}"))?;
        if !ended.success() {
            return Err(format!("the benchmark sessions/{part} failed").into());
        }
    }
    Ok(())
}

/// A script for the directory `sdks`. Its arguments are the pairs of addresses.
fn commands(part: &str, Options { seconds, rounds, .. }: &Options) -> String {
    match part {
        "python" => format!(
            "python/check install; python/.venv/bin/python python/bench_sessions.py \
             --seconds {seconds} --rounds {rounds} \"$@\""
        ),
        "typescript" => format!(
            "cd typescript; ./check build; \
             node scripts/bench-sessions.js --seconds {seconds} --rounds {rounds}"
        ),
        "spring" => "java/benchmark/run".into(),
        _ => format!(
            "go -C go/tests run -buildvcs=false ./bench -time {seconds}s -rounds {rounds} \
             ${{@//,/ }}"
        ),
    }
}
