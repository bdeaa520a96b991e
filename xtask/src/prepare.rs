//! The task `prepare`: installs the programs of all tests, as CI does while it compiles.

use xtask::{
    Result,
    install::{MANUAL_TOOLS, Needs, install},
    process::Interrupt,
    servers::{self, NEWEST, OPTIONAL, POOLER, Patroni, Servers},
};

use crate::soak;

/// For the console's tests.
pub const BROWSER: Needs = Needs {
    programs: &["chromium", "chromium-headless-shell"],
    packages: &["chromium", "chromium-headless-shell"],
};

/// Runs the task.
pub fn run() -> Result<()> {
    let mut kinds = servers::Options::default().kinds;
    kinds.extend(OPTIONAL.into_iter().chain(NEWEST));
    let tools = [POOLER.needs, Patroni::NEEDS, MANUAL_TOOLS, BROWSER, soak::NEEDS];
    let needs = kinds.iter().map(|kind| kind.needs).chain(tools);
    install(&needs.collect::<Vec<_>>())?;
    for conda in kinds.iter().filter_map(|kind| kind.conda) {
        conda.install()?;
    }
    servers::kafka_jars()?;
    // It is built at its first start.
    let collector = kinds.into_iter().filter(|kind| kind.name == "Collector");
    Servers::start(&servers::Options::of(collector), &Interrupt::default()).map(drop)
}
