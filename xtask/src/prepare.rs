//! The task `prepare`: the installations of the task `test`, so that CI can have them done while it
//! compiles.

use xtask::{
    Result,
    install::{Needs, install},
    servers::{self, BROKERS, NEWEST, Patroni},
};

/// It is large, so `test` installs it only in CI, and elsewhere leaves its suite out.
pub const BROWSER: Needs = Needs { programs: &["chromium"], packages: &["chromium"] };

/// Runs the task.
pub fn run() -> Result<()> {
    let mut kinds = servers::Options::default().kinds;
    kinds.extend(BROKERS.into_iter().chain(NEWEST));
    let needs = kinds.iter().map(|kind| kind.needs).chain([Patroni::NEEDS, BROWSER]);
    install(&needs.collect::<Vec<_>>())?;
    for conda in kinds.iter().filter_map(|kind| kind.conda) {
        conda.install()?;
    }
    servers::kafka_jars().map(drop)
}
