//! The applications and the peer of the benchmark `outbox`.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use super::BUILD_WITHIN;
use crate::{
    Result,
    process::{Interrupt, follow},
    repo,
};

/// The parts that need a program of their own.
const PARTS: [&str; 3] = ["go", "python", "dbos"];

/// Installs the programs of the parts that are named, and returns their directory if there are any.
pub fn install(only: &[String], target: &Path, stop: &Interrupt) -> Result<Option<PathBuf>> {
    let is_named =
        |part: &&str| only.iter().any(|name| name == "outbox" || *name == format!("outbox/{part}"));
    let parts = Vec::from_iter(PARTS.into_iter().filter(is_named));
    if parts.is_empty() {
        return Ok(None);
    }
    let directory = target.join("yardsticks/outbox");
    let mut script = Command::new(repo::root().join("crates/bench/peers/outbox/install"));
    script.arg(&directory).args(parts);
    if !follow(&mut script, stop, BUILD_WITHIN, |_, line| eprintln!("{line}"))?.success() {
        return Err("the programs of the benchmark outbox were not installed".into());
    }
    Ok(Some(directory))
}
