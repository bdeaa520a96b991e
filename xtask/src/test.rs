//! The task `test`: the suites of the workspace, against real servers.
//!
//! It first says which of their [`needs`] the machine lacks. Cargo then builds the chosen
//! [`suites`]. The [`plan`] divides their tests into jobs, and repeats some on other servers and on
//! clusters. The [`queue`] runs the jobs side by side.

mod cluster;
mod identifiers;
mod job;
mod needs;
mod plan;
mod queue;
mod scratch;
mod scripts;
pub mod suites;
mod summary;
mod tally;
mod times;

use std::{
    fs,
    num::NonZeroUsize,
    thread,
    time::{Duration, Instant},
};

use handfast_testkit::all_tests_are_required;

use crate::{Result, process::Interrupt, repo, servers::NEWEST};
use job::{Job, Round};
use needs::MissingServers;
use plan::{Filter, Scope};
use scripts::Script;
use summary::Summary;
use times::SlowTests;

/// What a run of the main tests says before its build and after its summary.
const ABOUT_MAIN: &str = "\
These are the main tests: the state machines, the storage, the API on a directory, and both demos.
They leave out the SDKs, the console, the command line, the databases' adapters, brokers, clusters,
unit tests, examples, the manual, the kills at every stop, and the model checker.
To run everything: cargo xtask test --before-release
On Debian and Ubuntu, add --install to install the servers that are missing.";

/// The most failed jobs that run again alone. If more fail, load is hardly the cause.
const RERUNS_MAX: usize = 3;
/// A longer job does not run again, so that CI still reports within its time.
const RERUN_BELOW: Duration = Duration::from_secs(5 * 60);
/// Jobs at once for each core. Most tests wait for timers and disks as long as they compute.
const WORKERS_PER_CORE: usize = 2;
/// Each worker has database servers of its own, so their number is limited.
const WORKERS_MAX: usize = 8;

/// Options of the task.
#[derive(clap::Args)]
pub struct Options {
    /// Run every test once, and a chosen set again on clusters and on the newest databases.
    #[arg(long)]
    all: bool,
    /// Run only what --all adds.
    #[arg(long, conflicts_with_all = ["all", "before_release"])]
    rest: bool,
    /// Run every test in every round.
    #[arg(long)]
    before_release: bool,
    /// Install missing servers with apt-get, as root or through sudo.
    #[arg(long)]
    install: bool,
    /// Run each test so many times. Every run must pass.
    #[arg(long, default_value = "1", value_name = "N")]
    repeat: NonZeroUsize,
    /// Write the times of the slow tests to xtask/slow-tests.tsv, which orders later runs.
    #[arg(long, requires = "all", conflicts_with_all = ["filter", "skip"])]
    record_times: bool,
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
            Self { before_release: true, .. } => Scope::EveryRound,
            Self { all: true, .. } | Self { long: true, .. } => Scope::All,
            Self { filter, .. } if filter.is_empty() => Scope::Main,
            _ => Scope::EveryRound,
        }
    }
}

/// How many jobs run at once, unless the user has chosen a number.
fn workers(chosen: Option<NonZeroUsize>) -> usize {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    chosen.map_or((cores * WORKERS_PER_CORE).min(WORKERS_MAX), usize::from)
}

/// Runs the tests. Fails if one has failed, and in CI also if one did not run.
pub fn run(options: &Options) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    handfast_testkit::allow_many_files()?;
    let mut variables = variables()?;
    let mut summary = Summary::default();
    let (mut jobs, mut missing) = prepare_jobs(options, &interrupt, &mut summary)?;
    if options.list {
        jobs.iter().flat_map(Job::test_names).for_each(|name| println!("{name}"));
        return Ok(());
    }
    missing.remove_their_tests(&mut jobs);
    suites::build_programs(&jobs.iter().flat_map(needs::programs).copied().collect(), &interrupt)?;
    summary.leave_out(scripts::install_libraries(&mut jobs, &interrupt)?);
    summary.leave_out(install_newest(&mut jobs));

    let started = Instant::now();
    let shared = missing.start_shared(&jobs, options.keep, &interrupt)?;
    summary.servers.extend(shared.0.iter().map(|server| server.version.clone()));
    summary.leave_out(missing.left_out());
    missing.remove_their_tests(&mut jobs);
    if jobs.is_empty() {
        return Err("no test matches the filter and can run on this machine".into());
    }
    let target = repo::target_directory()?;
    variables.push(("HANDFAST_BINARY", target.join("debug/handfast").display().to_string()));
    variables.extend(options.long.then(|| ("HANDFAST_TEST_LONG", "1".into())));
    if options.scope() != Scope::EveryRound {
        variables.push(("HANDFAST_TEST_CHOSEN_SET", "1".into()));
    }
    variables.extend(shared.variables());
    let settings = queue::Settings {
        workers: workers(options.jobs),
        keep: options.keep,
        has_pooler: options.scope() != Scope::Main,
        databases: missing.usable_databases(),
        variables,
    };
    let repeated = vec![jobs.clone(); options.repeat.get()].concat();
    let mut ran = queue::run(repeated, &settings, &interrupt, &mut summary);
    if ran.is_ok() && all_tests_are_required() {
        ran = rerun_failed_jobs(jobs, &settings, &interrupt, &mut summary);
    }
    summary.leave_out(ran.as_ref().err().map(|why| format!("the remaining jobs: {why}")));
    fs::write(target.join("test-times.tsv"), times::table(&summary.results, 0))?;
    if options.record_times && ran.is_ok() {
        SlowTests::record(&summary.results)?;
    }
    let verdict = summary.print(started.elapsed(), all_tests_are_required());
    if options.scope() == Scope::Main {
        println!("\n{ABOUT_MAIN}");
    }
    ran.and(verdict)
}

/// Says what this machine must leave out, builds the rest, and returns the jobs in their order.
fn prepare_jobs(
    options: &Options,
    interrupt: &Interrupt,
    summary: &mut Summary,
) -> Result<(Vec<Job>, MissingServers)> {
    let scope = options.scope();
    let filter = Filter { any_of: &options.filter, none_of: &options.skip };
    let (targets, not_built): (Vec<_>, Vec<_>) = suites::targets()?
        .into_iter()
        .partition(|target| scope.has_suite(&target.suite) && filter.may_admit(target));
    let mut jobs = plan::other_jobs(scope, filter)?;
    let mut missing = MissingServers::default();
    if !options.list {
        let rust_suites = targets.iter().map(|target| target.suite.as_str());
        let names: Vec<_> = rust_suites.chain(jobs.iter().map(|job| job.suite.as_str())).collect();
        let is_main = scope == Scope::Main;
        if is_main {
            println!("{ABOUT_MAIN}\n");
        }
        if options.install {
            needs::install_for(&names, is_main)?;
        }
        missing = MissingServers::among(&needs::servers(&names, is_main), interrupt)?;
        summary.leave_out(missing.left_out());
        summary.leave_out(options.skip.iter().map(|part| format!("the tests with `{part}`")));
        jobs.retain(|job| {
            let why = Script::find(&job.suite).and_then(|script| script.check_programs().err());
            summary.leave_out(why.iter().map(|why| format!("{}: {why}", job.suite)));
            why.is_none()
        });
        missing.remove_their_tests(&mut jobs);
    }
    let suites = suites::build(&targets, interrupt)?;
    plan::check_selections(&suites, &not_built)?;
    let slow = SlowTests::read()?;
    jobs.extend(plan::rust_jobs(&suites, scope, filter, &slow));
    plan::sort(&mut jobs, &slow);
    Ok((jobs, missing))
}

/// Runs failed jobs once more, one at a time, to tell whether load may explain their failure.
fn rerun_failed_jobs(
    mut jobs: Vec<Job>,
    settings: &queue::Settings,
    interrupt: &Interrupt,
    summary: &mut Summary,
) -> Result<()> {
    let failed: Vec<_> = summary.results.iter().filter(|it| !it.tally.is_clean()).collect();
    jobs.retain(|job| failed.iter().any(|it| it.title == job.title() && it.took < RERUN_BELOW));
    for job in jobs.into_iter().take(RERUNS_MAX) {
        println!("once more, alone, which does not change its verdict: {}", job.title());
        let mut alone = Summary::default();
        queue::run(vec![job], settings, interrupt, &mut alone)?;
        summary.reruns.extend(alone.results);
    }
    Ok(())
}

/// The environment variables of every job. Also moves this process's temporary files into memory.
fn variables() -> Result<Vec<(&'static str, String)>> {
    let mut variables = scratch::use_memory();
    variables.extend(caches()?);
    variables.extend(all_tests_are_required().then(|| ("HANDFAST_TEST_REQUIRED", "1".into())));
    Ok(variables)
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
