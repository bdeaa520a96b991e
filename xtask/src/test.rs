//! The task `test`: every suite of the workspace, against real servers.
//!
//! Cargo builds the [`suites`]. The [`plan`] divides their tests into jobs, and repeats some on
//! other servers and on clusters. The [`queue`] runs the jobs side by side.

mod cluster;
pub mod job;
pub mod plan;
pub mod queue;
mod scratch;
pub mod scripts;
pub mod suites;
pub mod summary;
mod tally;

use std::{num::NonZeroUsize, thread, time::Instant};

use crate::{
    Result,
    install::install,
    process::Interrupt,
    repo,
    servers::{self, Kind, NEWEST, OPTIONAL, Patroni, Servers},
};
use job::{Job, Round};
use plan::{Filter, Scope};
use summary::Summary;

/// Jobs at once for each core. Most tests wait for timers and disks as long as they compute.
const WORKERS_PER_CORE: usize = 2;
/// Each worker has database servers of its own, so their number is limited.
const WORKERS_MAX: usize = 8;

/// Options of the task.
#[derive(clap::Args)]
pub struct Options {
    /// Also repeat tests on other servers, on clusters and in the other languages, and run the
    /// long explorations.
    #[arg(long)]
    all: bool,
    /// Run only what --all adds.
    #[arg(long, conflicts_with = "all")]
    rest: bool,
    /// Run only the tests whose suite and path contain this, such as `locks::` or `sdks/python`, in
    /// every round that has them. Repeat it to run more.
    #[arg(long)]
    filter: Vec<String>,
    /// Leave out the tests whose suite and path contain this. It can be repeated.
    #[arg(long)]
    skip: Vec<String>,
    /// Run the simulator's large checks to their end; implies --all.
    #[arg(long)]
    long: bool,
    /// How many tests run at once [default: two for each core, at most 8].
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// Print the round, suite and path of each test, and run nothing.
    #[arg(long)]
    list: bool,
    /// Keep the servers' directories and logs.
    #[arg(long)]
    keep: bool,
}

impl Options {
    fn scope(&self) -> Scope {
        match self {
            Self { rest: true, .. } => Scope::Rest,
            Self { all: false, long: false, filter, .. } if filter.is_empty() => Scope::Quick,
            _ => Scope::All,
        }
    }
}

/// How many jobs run at once, unless the user has chosen a number.
pub fn workers(chosen: Option<NonZeroUsize>) -> usize {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    chosen.map_or((cores * WORKERS_PER_CORE).min(WORKERS_MAX), usize::from)
}

/// Runs the tests, and fails if any failed or did not run.
pub fn run(options: &Options) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    let suites = suites::build(&interrupt)?;
    plan::check_selections(&suites)?;
    let filter = Filter { any_of: &options.filter, none_of: &options.skip };
    let mut jobs = plan::jobs(&suites, options.scope(), filter)?;
    if options.list {
        jobs.iter().flat_map(Job::test_names).for_each(|name| println!("{name}"));
        return Ok(());
    }
    if jobs.is_empty() {
        return Err("no test matches the filter".into());
    }
    let mut summary = Summary::default();
    summary.left_out.extend(options.skip.iter().map(|part| format!("the tests with `{part}`")));
    summary.left_out.extend(scripts::install_libraries(&mut jobs, &interrupt)?);
    summary.left_out.extend(install_newest(&mut jobs));
    // One test starts it, and must not wait for an installation or ask for a password.
    install(&[Patroni::NEEDS])?;

    let started = Instant::now();
    let binary = repo::target_directory()?.join("debug/handfast");
    let mut variables = vec![("HANDFAST_BINARY", binary.display().to_string())];
    variables.extend(options.long.then(|| ("HANDFAST_TEST_LONG", "1".into())));
    let settings =
        queue::Settings { workers: workers(options.jobs), keep: options.keep, variables };
    run_on_servers(jobs, settings, &interrupt, &mut summary)?;
    let verdict = summary.print(started.elapsed(), std::env::var_os("CI").is_some());
    if options.scope() == Scope::Quick {
        println!("{}", plan::NOT_IN_QUICK);
    }
    verdict
}

/// Starts the shared servers, runs the jobs, and adds their results to the summary.
pub fn run_on_servers(
    mut jobs: Vec<Job>,
    mut settings: queue::Settings,
    interrupt: &Interrupt,
    summary: &mut Summary,
) -> Result<()> {
    settings.variables.extend(scratch::use_memory());
    let shared = start_shared_servers(&mut jobs, settings.keep, interrupt, summary)?;
    settings.variables.extend(shared.variables());
    settings.variables.extend(caches()?);
    queue::run(jobs, &settings, interrupt, summary)
}

/// Lets Python and Node.js keep what they compile. Each file of tests is a process, and many tests
/// start further ones.
fn caches() -> Result<[(&'static str, String); 3]> {
    let target = repo::target_directory()?;
    Ok([
        ("PYTHONDONTWRITEBYTECODE", String::new()),
        ("PYTHONPYCACHEPREFIX", target.join("pycache").display().to_string()),
        ("NODE_COMPILE_CACHE", target.join("node-cache").display().to_string()),
    ])
}

/// Installs MySQL and the newest PostgreSQL if a job needs them. If that fails, removes these jobs
/// and returns the reason.
fn install_newest(jobs: &mut Vec<Job>) -> Option<String> {
    jobs.iter().find(|job| job.round == Round::Newest)?;
    let mut packages = NEWEST.iter().filter_map(|kind| kind.conda);
    let why = packages.try_for_each(|conda| conda.install().map(drop)).err()?;
    jobs.retain(|job| job.round != Round::Newest);
    Some(format!("the tests on MySQL and on the newest PostgreSQL: {why}"))
}

/// Starts the servers that all workers share. Removes the tests of an optional server that does not
/// start.
fn start_shared_servers(
    jobs: &mut Vec<Job>,
    keep: bool,
    interrupt: &Interrupt,
    summary: &mut Summary,
) -> Result<Servers> {
    let word = |kind: &Kind| kind.name.to_lowercase();
    let mut wanted = servers::Options { keep, ..servers::Options::shared() };
    let is_needed = |kind: &&Kind| jobs.iter().any(|job| job.needs(&word(kind)));
    let required = wanted.kinds.len();
    wanted.kinds.extend(OPTIONAL.into_iter().filter(is_needed));
    // One call of the package manager, before the workers start their databases side by side.
    install(&servers::Options::default().kinds.iter().map(|kind| kind.needs).collect::<Vec<_>>())?;
    let mut servers = Servers(Vec::new());
    for (index, started) in Servers::start_each(&wanted, interrupt)?.into_iter().enumerate() {
        match started {
            Ok(server) => servers.0.push(server),
            Err(why) if index < required => return Err(why),
            Err(why) => {
                let word = word(wanted.kinds[index]);
                jobs.retain_mut(|job| job.leave_out(&word));
                summary.left_out.push(format!("the tests with `{word}` in their path: {why}"));
            }
        }
    }
    interrupt.check()?;
    summary.servers.extend(servers.0.iter().map(|server| server.version.clone()));
    Ok(servers)
}
