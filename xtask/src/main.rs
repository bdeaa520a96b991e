//! Tasks of Handfast's developers, run as `cargo xtask <task>`.
//!
//! `test` runs every suite against real servers, which [`install`] finds or installs and
//! [`servers`] starts. [`mod@bench`] measures. [`tidy`] and [`audit`] check the project's rules.
//! [`soak`] tests a cluster under faults. [`dist`] makes the packages. `.ci/run` calls them
//! all.

mod audit;
mod bench;
mod budget;
mod dist;
mod prepare;
mod repo;
mod soak;
mod test;
mod tidy;
mod yardsticks;

use clap::Parser;
use xtask::{Result, install, process, servers};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Tasks of Handfast's developers")]
enum Task {
    /// Run the main tests, with private servers of the databases that are installed.
    Test(test::Options),
    /// Install all servers that the tests need, and a browser; needs root or sudo, and micromamba.
    Prepare,
    /// Start private database servers, print their addresses, wait for Ctrl-C.
    Servers {
        /// Keep their directories and logs.
        #[arg(long)]
        keep: bool,
        /// Start MySQL and the newest PostgreSQL instead; needs micromamba.
        #[arg(long)]
        newest: bool,
        /// Start the brokers and the collector instead, or the named ones; needs micromamba and Go.
        #[arg(long, conflicts_with = "newest", num_args = 0..)]
        #[arg(value_parser = ["kafka", "rabbitmq", "nats", "collector"])]
        brokers: Option<Vec<String>>,
        /// Start a cluster of three of this broker instead.
        #[arg(long, conflicts_with_all = ["newest", "brokers"])]
        #[arg(value_parser = ["kafka", "rabbitmq", "nats"])]
        cluster: Option<String>,
    },
    /// Measure Handfast and its yardsticks side by side, and print a table.
    Bench(Box<bench::Options>),
    /// Run a cluster under load and random faults, and check all that it has said and done.
    Soak(soak::Options),
    /// Make the tarball, the Debian package, the wheel, the npm packages and the image.
    Dist(dist::Options),
    /// Check the project's rules that no compiler checks.
    Tidy,
    /// Check licences, banned crates and known advisories of every dependency.
    Audit,
    /// Check the number of crates and the size of the program against their budgets.
    Budget(budget::Options),
}

fn main() -> std::process::ExitCode {
    let done = match Task::parse() {
        Task::Test(options) => test::run(&options),
        Task::Servers { keep, cluster: Some(name), .. } => {
            let kind = servers::BROKERS.into_iter().find(|kind| kind.name.to_lowercase() == name);
            servers::run_cluster(keep, kind.expect("only the names of brokers are accepted"))
        }
        Task::Servers { keep, brokers: Some(names), .. } => {
            let is_named = |name: &str| names.is_empty() || names.contains(&name.to_lowercase());
            let kinds = servers::OPTIONAL.into_iter().filter(|kind| is_named(kind.name));
            servers::run(keep, servers::Options::of(kinds))
        }
        Task::Servers { keep, newest: true, .. } => servers::run(keep, servers::Options::newest()),
        Task::Servers { keep, .. } => servers::run(keep, servers::Options::default()),
        Task::Prepare => prepare::run(),
        Task::Bench(options) => bench::run(&options),
        Task::Soak(options) => soak::run(&options),
        Task::Dist(options) => dist::run(&options),
        Task::Tidy => tidy::run(),
        Task::Audit => audit::run(),
        Task::Budget(options) => budget::run(&options),
    };
    match done {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            std::process::ExitCode::FAILURE
        }
    }
}
