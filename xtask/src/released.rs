//! The task `released`: programs that were written against the last release keep working.
//!
//! [`names`] compares public names and signatures with the release's. [`programs`] runs the
//! release's own programs and tests. Both allow only the differences in [`corrections`].

mod corrections;
mod listing;
mod names;
mod programs;
mod rust;

use std::{
    num::NonZeroUsize,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{Result, process::output, repo, test::plan::Filter};
use corrections::Corrections;

/// The commit of the last release. After a change, renew the listings with
/// `HANDFAST_BLESS=1 cargo xtask released names`, and empty `released/corrections.txt` and
/// `released/tests.patch`.
const RELEASE: &str = "0c9c1e41";

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// The public names and signatures of the Rust crates and the SDKs.
    Names,
    /// The release's conformance programs, tests and bookings.
    Programs,
}

/// Options of the task.
#[derive(clap::Args)]
pub struct Options {
    /// Run only this part.
    part: Option<Part>,
    /// Run only what contains this in its line of --list. Repeat it to run more.
    #[arg(long)]
    filter: Vec<String>,
    /// Leave out what contains this. It can be repeated.
    #[arg(long)]
    skip: Vec<String>,
    /// How many files of tests run at once [default: as for `test`].
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// Print each check, and run nothing.
    #[arg(long)]
    list: bool,
    /// Use this `handfast` as today's node, and build none.
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// Runs the checks, and fails unless their differences are exactly the listed corrections.
pub fn run(options: &Options) -> Result<()> {
    let filter = Filter { any_of: &options.filter, none_of: &options.skip };
    let mut corrections = Corrections::read(&std::fs::read_to_string(file("corrections.txt"))?)?;
    let mut checks = 0;
    if options.part != Some(Part::Programs) {
        checks += names::check(filter, options.list, &mut corrections)?;
    }
    if options.part != Some(Part::Names) {
        checks += programs::check(filter, options, &mut corrections)?;
    }
    if checks == 0 {
        return Err("no check matches the filter".into());
    }
    if options.list { Ok(()) } else { corrections.verdict() }
}

/// A file of this task.
fn file(name: &str) -> PathBuf {
    repo::root().join("xtask/src/released").join(name)
}

/// A copy of the release's files.
#[derive(Clone, Copy)]
enum Checkout {
    /// As it was released.
    ReleasedSdks,
    /// With today's SDKs under the release's tests.
    ReleasedTests,
}

impl Checkout {
    fn name(self) -> &'static str {
        match self {
            Self::ReleasedSdks => "released-sdks",
            Self::ReleasedTests => "released-tests",
        }
    }

    /// Brings it up to date below the target directory, and returns its root.
    fn write(self, target: &Path) -> Result<PathBuf> {
        let root = target.join("released").join(self.name());
        let mut command = Command::new(file("checkout"));
        command.arg(RELEASE).arg(&root);
        output(command.args(matches!(self, Self::ReleasedTests).then_some("todays-sdks")))?;
        Ok(root)
    }
}
