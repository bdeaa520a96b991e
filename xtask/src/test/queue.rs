//! Runs jobs side by side, and prints each result as it comes.
//!
//! Each worker has database servers of its own. So a test may disturb them, or count their
//! connections and prepared transactions, as if it ran alone.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry},
    sync::mpsc::{self, Sender},
    thread,
    time::Instant,
};

use parking_lot::Mutex;

use super::{
    job::{Job, JobResult, Round},
    needs,
    summary::{Summary, minutes},
};
use crate::{
    Result,
    process::Interrupt,
    servers::{Kind, NEWEST, Options, Servers},
};

/// How jobs are run.
pub struct Settings {
    /// How many run at once, besides those at the lowest priority.
    pub workers: usize,
    /// Keep the servers' directories and logs.
    pub keep: bool,
    /// The databases of each worker, in all rounds but that on the newest ones.
    pub databases: Vec<&'static Kind>,
    /// Whether each worker gets PgBouncer, which makes the tests on clusters quicker.
    pub has_pooler: bool,
    /// Environment variables of every job.
    pub variables: Vec<(&'static str, String)>,
}

/// What a worker tells the thread that prints.
enum Report {
    ServerStarted { version: String },
    JobEnded(JobResult),
    ServersFailed { error: String },
}

/// Runs all jobs, and adds their results to the summary.
pub fn run(
    jobs: Vec<Job>,
    settings: &Settings,
    interrupt: &Interrupt,
    summary: &mut Summary,
) -> Result<()> {
    let (started, total) = (Instant::now(), jobs.len());
    let (idle, normal): (VecDeque<_>, VecDeque<_>) =
        jobs.into_iter().partition(|job| job.is_idle_work);
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let queues = [(Mutex::new(normal), settings.workers), (Mutex::new(idle), cores)];
    let (sender, reports) = mpsc::channel();
    thread::scope(|scope| {
        for (queue, workers) in &queues {
            for sender in vec![sender.clone(); *workers] {
                scope.spawn(move || {
                    if let Err(error) = work(queue, settings, interrupt, &sender) {
                        let _ = sender.send(Report::ServersFailed { error: error.to_string() });
                    }
                });
            }
        }
        drop(sender);
        for report in reports {
            match report {
                Report::ServerStarted { version } => drop(summary.servers.insert(version)),
                Report::JobEnded(result) => {
                    let (done, time) = (summary.results.len() + 1, minutes(started.elapsed()));
                    print_result(&format!("[{time} {done:>4}/{total}]"), &result);
                    summary.results.push(result);
                }
                Report::ServersFailed { error } => {
                    interrupt.raise();
                    return Err(error.into());
                }
            }
        }
        interrupt.check()
    })
}

/// Takes jobs until the queue is empty. The servers end with this thread.
fn work(
    queue: &Mutex<VecDeque<Job>>,
    settings: &Settings,
    interrupt: &Interrupt,
    reports: &Sender<Report>,
) -> Result<()> {
    let mut databases: BTreeMap<bool, Servers> = BTreeMap::new();
    let next = || queue.lock().pop_front();
    while let Some(job) = next() {
        let mut variables = settings.variables.clone();
        let is_newest = job.round == Round::Newest;
        let kinds = if is_newest { &NEWEST[..] } else { &settings.databases };
        if needs::uses_databases(&job.suite) && !kinds.is_empty() {
            let servers = match databases.entry(is_newest) {
                Entry::Occupied(running) => running.into_mut(),
                Entry::Vacant(free) => {
                    let wanted = Options { keep: settings.keep, ..Options::for_tests(kinds) };
                    let mut servers = Servers::start(&wanted, interrupt)?;
                    if !is_newest && settings.has_pooler {
                        servers.add_pooler()?;
                    }
                    for server in &servers.0 {
                        reports.send(Report::ServerStarted { version: server.version.clone() })?;
                    }
                    free.insert(servers)
                }
            };
            variables.extend(servers.variables());
        }
        let result = job.run(&variables, interrupt);
        interrupt.check()?;
        if result.tally.failed > 0 {
            // What a failed test has left prepared or locked must not fail the next one.
            databases.clear();
        }
        reports.send(Report::JobEnded(result))?;
    }
    Ok(())
}

fn print_result(progress: &str, result: &JobResult) {
    let JobResult { title, tally, output, took, .. } = result;
    let word = if tally.is_clean() { "ok" } else { "FAILED" };
    println!("{progress} {word} {:>5.1} s  {title}", took.as_secs_f64());
    if !tally.is_clean() {
        println!("{output}");
    } else {
        let skipped = output.lines().filter(|line| line.starts_with(handfast_testkit::NOT_RUN));
        skipped.collect::<BTreeSet<_>>().iter().for_each(|line| println!("    {line}"));
    }
}
