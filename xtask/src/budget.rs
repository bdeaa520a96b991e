//! The task `budget`: limits on the program's weight, which decides how long every build takes.
//!
//! Lower a limit when the program gets lighter. New weight needs room that was made elsewhere.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use crate::{Result, process::output, repo};

/// Crates of the program with all features, ours included.
const CRATES_MAX: u64 = 412;
/// Crates that `cargo demo` builds.
const DEMO_CRATES_MAX: u64 = 324;
/// Code and constants of the program that the tests build, in MB.
const TESTED_CODE_MAX: u64 = 160;
/// The file that `cargo install` makes with all features, in MB.
const INSTALLED_MAX: u64 = 82;

/// Each system has other crates, so they are counted for one.
const COUNTED_TARGET: &str = "x86_64-unknown-linux-gnu";

/// Options of the task.
#[derive(clap::Args)]
pub struct Options {
    /// The program that the tests have built [default: target/debug/handfast].
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Also weigh this program, which was built with the profile `release` and all features.
    #[arg(long, value_name = "FILE")]
    installed: Option<PathBuf>,
}

/// A figure with its limit.
struct Weight {
    name: &'static str,
    found: u64,
    limit: u64,
}

/// Prints each figure, and fails if one is above its limit.
pub fn run(options: &Options) -> Result<()> {
    let tested = repo::target_directory()?.join("debug/handfast");
    let code = code_bytes(options.binary.as_ref().unwrap_or(&tested))?.div_ceil(1_000_000);
    let demo = ["--no-default-features", "--features=demo"];
    let mut weights = vec![
        Weight { name: "crates", found: crates(&[])?, limit: CRATES_MAX },
        Weight { name: "crates of the demo", found: crates(&demo)?, limit: DEMO_CRATES_MAX },
        Weight { name: "MB of code in the tests' build", found: code, limit: TESTED_CODE_MAX },
    ];
    if let Some(file) = &options.installed {
        let size = file.metadata().map_err(|error| format!("{}: {error}", file.display()))?;
        let found = size.len().div_ceil(1_000_000);
        weights.push(Weight { name: "MB of the installed program", found, limit: INSTALLED_MAX });
    }
    check(&weights)
}

fn check(weights: &[Weight]) -> Result<()> {
    for Weight { name, found, limit } in weights {
        println!("{name}: {found} of {limit}");
    }
    let over = weights.iter().filter(|weight| weight.found > weight.limit);
    match over.map(|weight| weight.name).collect::<Vec<_>>().join(", ") {
        names if names.is_empty() => Ok(()),
        names => Err(format!("above the budget in xtask/src/budget.rs: {names}").into()),
    }
}

/// How many crates the program is built from, with these options of cargo.
fn crates(features: &[&str]) -> Result<u64> {
    let options = [&["--edges=no-dev", "--target", COUNTED_TARGET], features].concat();
    Ok(repo::package_tree("handfast-cli", &options)?.len() as u64)
}

/// The bytes of code and constants, without symbols and debug information.
fn code_bytes(binary: &Path) -> Result<u64> {
    let table = output(Command::new("size").arg(binary))?;
    let first_figure = table.lines().nth(1).and_then(|row| row.split_whitespace().next());
    Ok(first_figure.ok_or("`size` has printed no figures")?.parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_figure_above_its_limit_fails_and_is_named() {
        let weight = |name, found| Weight { name, found, limit: 10 };
        assert!(check(&[weight("crates", 10)]).is_ok());
        let error = check(&[weight("crates", 10), weight("code", 11)]).unwrap_err();
        assert!(error.to_string().ends_with("budget.rs: code"), "{error}");
    }
}
