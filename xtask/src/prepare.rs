//! The task `prepare`: the installations of the task `test`, so that CI can have them done while it
//! compiles.

use xtask::{
    Result,
    install::{Needs, install},
    process::Interrupt,
    servers::{self, NEWEST, OPTIONAL, Patroni, Servers},
};

use crate::soak;

/// It is large, so `test` installs it only in CI, and elsewhere leaves its suite out.
pub const BROWSER: Needs = Needs {
    programs: &["chromium", "chromium-headless-shell"],
    packages: &["chromium", "chromium-headless-shell"],
};

/// Runs the task.
pub fn run() -> Result<()> {
    let mut kinds = servers::Options::default().kinds;
    kinds.extend(OPTIONAL.into_iter().chain(NEWEST));
    let needs = kinds.iter().map(|kind| kind.needs).chain([Patroni::NEEDS, BROWSER, soak::NEEDS]);
    install(&needs.collect::<Vec<_>>())?;
    for conda in kinds.iter().filter_map(|kind| kind.conda) {
        conda.install()?;
    }
    servers::kafka_jars()?;
    // It is built at its first start.
    let collector = kinds.into_iter().filter(|kind| kind.name == "Collector");
    Servers::start(&servers::Options::of(collector), &Interrupt::default()).map(drop)
}
