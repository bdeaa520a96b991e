//! The task `test`: every suite of the workspace, against real servers.
//!
//! Cargo builds the test binaries. They run here one by one, because some tests kill the servers
//! that all suites share. Only the simulator, which needs none, runs beside the others. A second
//! round repeats the tests of databases on MySQL and on the newest PostgreSQL. The tests of the
//! server's API run once more on a cluster.

mod brokers;
mod cluster;
mod scripts;
mod tally;

use std::{
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::{
    Result,
    install::install,
    process::{Interrupt, Stream, follow, output},
    repo,
    servers::{self, Servers},
};
use tally::Tally;

/// The longest time to build everything from the beginning.
const BUILD_WITHIN: Duration = Duration::from_secs(60 * 60);
/// The longest time of one suite. A test that hangs must not hang the run.
const SUITE_WITHIN: Duration = Duration::from_secs(30 * 60);
/// The same for the suite that runs beside the others, and yields to them.
const BESIDE_WITHIN: Duration = Duration::from_secs(60 * 60);
/// What is tested: the whole workspace, with the points at which kill tests stop a process.
const WHAT: [&str; 3] = ["--workspace", "--features", "handfast-cli/kill-points"];
/// The suites of the second round, and which of their tests run in it.
const SECOND_ROUND: [(&str, &[&str]); 2] = [
    ("handfast-participants tests", &["mysql::", "postgres::", "waits::"]),
    ("handfast-cli tests", &["start::", "init::servers::"]),
];
/// The suite that only computes. It gets the processor time that the others leave.
const BESIDE: &str = "handfast-sim tests";

/// Options of the task.
#[derive(clap::Args)]
pub struct Options {
    /// Run only tests whose path contains this, such as `locks::` or `sdks/python`, and no examples
    /// of the documentation.
    #[arg(long)]
    filter: Option<String>,
    /// Run the simulator's large checks to their end, which takes several minutes more.
    #[arg(long)]
    long: bool,
    /// Keep the servers' directories and logs.
    #[arg(long)]
    keep: bool,
}

/// Runs everything, and fails if anything failed or did not run.
pub fn run(options: &Options) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    let mut suites = build(&interrupt)?;
    let again = second_round(&suites, options.filter.as_deref())?;
    let on_cluster = on_cluster(&suites, options.filter.as_deref())?;
    match &options.filter {
        Some(filter) => suites = matching(suites, filter)?,
        None => suites.push(documentation()),
    }
    suites.extend(on_cluster);
    let mut left_out = Vec::new();
    for (name, script) in scripts::all()? {
        match script {
            _ if options.filter.as_ref().is_some_and(|filter| !name.contains(filter)) => {}
            Ok(command) => suites.push(Suite { name: name.into(), command }),
            Err(missing) => left_out.push(format!("{name}: `{missing}` is not installed")),
        }
    }
    let beside = suites.iter().position(|suite| suite.name == BESIDE).map(|at| suites.remove(at));
    let beside = beside.map(|suite| suite.yielding(options.long));
    let (summary, beside) = thread::scope(|scope| {
        let beside = beside.map(|suite| scope.spawn(|| suite.run_quietly(&interrupt)));
        let summary = rounds(suites, again, options, &interrupt);
        if summary.is_err() {
            interrupt.raise();
        }
        (summary, beside.map(|running| running.join()))
    });
    let mut summary = summary?;
    summary.left_out.extend(left_out);
    if let Some(ended) = beside {
        let (report, said) = ended.map_err(|_| format!("`{BESIDE}` could not be followed"))?;
        println!("\n=== {BESIDE}, beside the others\n{said}");
        summary.reports.push(report?);
    }
    summary.print(std::env::var_os("CI").is_some())
}

/// Runs the first round and the second.
fn rounds(
    suites: Vec<Suite>,
    again: Vec<Suite>,
    options: &Options,
    interrupt: &Interrupt,
) -> Result<Summary> {
    let keep = options.keep;
    let mut summary = Summary::default();
    if !suites.is_empty() {
        // One test starts it, and must not wait for an installation or ask for a password.
        install(&[servers::Patroni::NEEDS])?;
        let mut wanted = servers::Options { keep, ..servers::Options::default() };
        wanted.kinds.extend(brokers::wanted(&suites, options.filter.as_deref())?);
        summary.run(suites, &wanted, interrupt)?;
    }
    if !again.is_empty() {
        let mut packages = servers::NEWEST.iter().filter_map(|kind| kind.conda);
        match packages.try_for_each(|conda| conda.install().map(drop)) {
            Ok(()) => {
                let wanted = servers::Options { keep, ..servers::Options::newest() };
                summary.run(again, &wanted, interrupt)?;
            }
            Err(why) => {
                let what = "the tests on MySQL and on the newest PostgreSQL";
                summary.left_out.push(format!("{what}: {why}"));
            }
        }
    }
    Ok(summary)
}

/// The suites that have a test whose path contains the filter, each with only those tests.
fn matching(suites: Vec<Suite>, filter: &str) -> Result<Vec<Suite>> {
    let mut kept = Vec::new();
    for mut suite in suites {
        if tests_of(&suite.command)?.iter().any(|test| test.contains(filter)) {
            suite.command.arg(filter);
            kept.push(suite);
        }
    }
    Ok(kept)
}

/// The paths of all tests of a test binary.
fn tests_of(command: &Command) -> Result<Vec<String>> {
    let listed = output(Command::new(command.get_program()).arg("--list"))?;
    Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(Into::into).collect())
}

/// The suites of the second round, each with the names of its tests that match the filter.
fn second_round(suites: &[Suite], filter: Option<&str>) -> Result<Vec<Suite>> {
    let mut again = Vec::new();
    for (name, areas) in SECOND_ROUND {
        let is_wanted = |test: &str| areas.iter().any(|area| test.starts_with(area));
        let command = some_of(suites, name, is_wanted, filter)?;
        again.extend(
            command.map(|command| Suite { name: format!("{name}, second round"), command }),
        );
    }
    Ok(again)
}

/// The tests of the server's API that match the filter, on clusters over PostgreSQL.
fn on_cluster(suites: &[Suite], filter: Option<&str>) -> Result<Vec<Suite>> {
    let mut again = Vec::new();
    for (storage, words) in cluster::STORAGES {
        let is_wanted = |test: &str| cluster::storage(test) == Some(storage);
        if let Some(mut command) = some_of(suites, cluster::SUITE, is_wanted, filter)? {
            command.envs([(cluster::SWITCH, storage), ("RUST_TEST_THREADS", cluster::THREADS)]);
            again.push(Suite { name: format!("{}, {words}", cluster::SUITE), command });
        }
    }
    Ok(again)
}

/// The command for the wanted tests of a suite; `None` if the filter leaves none of them.
fn some_of(
    suites: &[Suite],
    name: &str,
    is_wanted: impl Fn(&str) -> bool,
    filter: Option<&str>,
) -> Result<Option<Command>> {
    let suite = suites.iter().find(|suite| suite.name == name);
    let first = &suite.ok_or_else(|| format!("there is no suite `{name}`"))?.command;
    let mut tests = tests_of(first)?;
    tests.retain(|test| is_wanted(test));
    if tests.is_empty() {
        return Err(format!("`{name}` has no tests to run again").into());
    }
    tests.retain(|test| test.contains(filter.unwrap_or_default()));
    Ok(first.get_current_dir().filter(|_| !tests.is_empty()).map(|home| {
        let mut command = in_package(Path::new(first.get_program()), home);
        command.arg("--exact").args(tests);
        command
    }))
}

/// As with `cargo test`, a suite runs in its package's directory.
fn in_package(executable: &Path, home: &Path) -> Command {
    let mut command = Command::new(executable);
    command.current_dir(home).env("CARGO_MANIFEST_DIR", home);
    command
}

/// A command whose output is that of a test binary.
struct Suite {
    name: String,
    command: Command,
}

/// Builds all test binaries. They are in a fixed order, with the quick ones of the core first.
fn build(interrupt: &Interrupt) -> Result<Vec<Suite>> {
    let mut suites = Vec::new();
    let mut command = repo::cargo();
    command.args(["test", "--no-run", "--message-format=json-render-diagnostics"]).args(WHAT);
    let status = follow(&mut command, interrupt, BUILD_WITHIN, |stream, line| match stream {
        Stream::Err => eprintln!("{line}"),
        Stream::Out => suites.extend(serde_json::from_str(line).ok().as_ref().and_then(suite)),
    })?;
    if !status.success() {
        return Err("the tests do not build".into());
    }
    let order = ["handfast-core", "handfast-log", "handfast-runtime", "xtask", "handfast-client"];
    let place = |name: &str| order.iter().position(|start| name.starts_with(start));
    suites.sort_by_key(|suite: &Suite| {
        (place(&suite.name).unwrap_or(order.len()), suite.name.clone())
    });
    Ok(suites)
}

/// The suite in a message from cargo, if the message is about one.
fn suite(message: &Value) -> Option<Suite> {
    let executable = message["executable"].as_str()?;
    if message["profile"]["test"] != true {
        return None;
    }
    let manifest = PathBuf::from(message["manifest_path"].as_str()?);
    let home = manifest.parent()?;
    let package = home.file_name()?.to_str()?;
    let package = if package == "xtask" { package.into() } else { format!("handfast-{package}") };
    let kind = match message["target"]["kind"][0].as_str()? {
        "test" => "tests",
        "bin" => "unit tests of the binary",
        _ => "unit tests",
    };
    let command = in_package(Path::new(executable), home);
    Some(Suite { name: format!("{package} {kind}"), command })
}

/// The examples in the documentation are tests too.
fn documentation() -> Suite {
    let mut command = repo::cargo();
    command.args(["test", "--doc", "--no-fail-fast"]).args(WHAT);
    Suite { name: "documentation".into(), command }
}

/// The result of a suite.
struct Report {
    name: String,
    tally: Tally,
    took: Duration,
}

impl Suite {
    /// The same suite at the lowest priority, so that it delays no test that has a timeout.
    fn yielding(self, long: bool) -> Self {
        let Self { name, command: plain } = self;
        let mut command =
            in_package(Path::new("nice"), plain.get_current_dir().unwrap_or(Path::new(".")));
        command.args(["-n", "19"]).arg(plain.get_program()).args(plain.get_args());
        command.envs(long.then_some(("HANDFAST_TEST_LONG", "1")));
        Self { name, command }
    }

    /// Runs it with the servers, and passes its output on.
    fn run_with(mut self, servers: &Servers, interrupt: &Interrupt) -> Result<Report> {
        self.command.envs(servers.variables());
        self.run(interrupt, SUITE_WITHIN, |stream, line| match stream {
            Stream::Out => println!("{line}"),
            Stream::Err => eprintln!("{line}"),
        })
    }

    /// Runs both at the same time. The other's output comes afterwards.
    fn run_beside(
        self,
        mut other: Self,
        servers: &Servers,
        interrupt: &Interrupt,
    ) -> Result<[Report; 2]> {
        other.command.envs(servers.variables());
        let name = other.name.clone();
        let (first, ended) = thread::scope(|scope| {
            let running = scope.spawn(|| other.run_quietly(interrupt));
            (self.run_with(servers, interrupt), running.join())
        });
        let (second, said) = ended.map_err(|_| format!("`{name}` could not be followed"))?;
        println!("\n=== {name}, beside it\n{said}");
        Ok([first?, second?])
    }

    /// Runs it beside others, and returns its output. Its error is a text, to pass between threads.
    fn run_quietly(self, interrupt: &Interrupt) -> (std::result::Result<Report, String>, String) {
        let mut said = String::new();
        let report = self.run(interrupt, BESIDE_WITHIN, |_, line| said.extend([line, "\n"]));
        (report.map_err(|error| error.to_string()), said)
    }

    fn run(
        mut self,
        interrupt: &Interrupt,
        within: Duration,
        mut show: impl FnMut(Stream, &str),
    ) -> Result<Report> {
        let started = Instant::now();
        let mut tally = Tally::default();
        let ended = follow(&mut self.command, interrupt, within, |stream, line| {
            tally.read(line);
            show(stream, line);
        });
        interrupt.check()?;
        // A crash or a hang leaves no result line, but it is a failure, too.
        let broke = match ended {
            Ok(status) if status.success() => None,
            Ok(status) => Some(status.to_string()),
            Err(error) => Some(error.to_string()),
        };
        if let Some(why) = broke.filter(|_| tally.failed == 0) {
            eprintln!("{}: {why}", self.name);
            tally.failed += 1;
        }
        Ok(Report { name: self.name, tally, took: started.elapsed() })
    }
}

/// The results of all rounds.
#[derive(Default)]
struct Summary {
    servers: Vec<String>,
    reports: Vec<Report>,
    /// What could not run on this machine, and why.
    left_out: Vec<String>,
}

impl Summary {
    /// Runs one round on servers of its own.
    fn run(
        &mut self,
        suites: Vec<Suite>,
        wanted: &servers::Options,
        interrupt: &Interrupt,
    ) -> Result<()> {
        let (mut servers, mut missing) = (Servers(Vec::new()), Vec::new());
        for (kind, started) in wanted.kinds.iter().zip(Servers::start_each(wanted, interrupt)?) {
            match (started, brokers::word(kind)) {
                (Ok(server), _) => servers.0.push(server),
                (Err(why), None) => return Err(why),
                (Err(why), Some(word)) => {
                    self.left_out.push(format!("the tests with `{word}` in their path: {why}"));
                    missing.push(word);
                }
            }
        }
        for server in &servers.0 {
            println!("started {} at {}", server.version, server.url);
            self.servers.push(format!("{} ({})", server.version, server.url));
        }
        let mut suites = suites.into_iter().peekable();
        while let Some(mut suite) = suites.next() {
            println!("\n=== {}", suite.name);
            brokers::skip(&mut suite, &missing);
            let other = suites.next_if(|next| [&*suite.name, &*next.name] == scripts::TOGETHER);
            match other {
                Some(other) => self.reports.extend(suite.run_beside(other, &servers, interrupt)?),
                None => self.reports.push(suite.run_with(&servers, interrupt)?),
            }
        }
        Ok(())
    }

    /// Fails if a test failed, or, where `all_required`, if something was left out.
    fn print(&self, all_required: bool) -> Result<()> {
        println!("\n================ summary ================");
        for server in &self.servers {
            println!("ran against {server}");
        }
        for what in &self.left_out {
            println!("LEFT OUT: {what}");
        }
        print_reports(&self.reports)?;
        match self.left_out.first() {
            Some(what) if all_required => Err(format!("left out: {what}").into()),
            _ => Ok(()),
        }
    }
}

fn print_reports(reports: &[Report]) -> Result<()> {
    println!("\n{:<44} {:>6} {:>6} {:>8}", "suite", "passed", "failed", "seconds");
    for Report { name, tally, took } in reports {
        let Tally { passed, failed, areas, .. } = tally;
        if passed + failed == 0 {
            continue;
        }
        println!("{name:<44} {passed:>6} {failed:>6} {:>8.1}", took.as_secs_f64());
        let areas: Vec<_> = areas.iter().map(|(area, count)| format!("{area} {count}")).collect();
        if !areas.is_empty() {
            println!("    {}", areas.join(", "));
        }
    }
    let total = |of: fn(&Tally) -> u64| reports.iter().map(|report| of(&report.tally)).sum::<u64>();
    let (passed, failed) = (total(|tally| tally.passed), total(|tally| tally.failed));
    for Report { name, tally, .. } in reports {
        tally.loud.iter().for_each(|line| println!("!!!! {name}: {line}"));
    }
    println!("\n{passed} passed, {failed} failed");
    match (failed, total(|tally| tally.not_run), total(|tally| tally.ignored), passed) {
        (0, 0, 0, 0) => Err("no test matches the filter".into()),
        (0, 0, 0, _) => Ok(()),
        (0, 0, ignored, _) => Err(format!("{ignored} tests are ignored").into()),
        (0, suites, ..) => Err(format!("{suites} suites did not run").into()),
        (failed, ..) => Err(format!("{failed} tests failed").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_that_was_left_out_fails_only_where_all_is_required() {
        let tally = Tally { passed: 1, ..Tally::default() };
        let reports = vec![Report { name: "one".into(), tally, took: Duration::ZERO }];
        let mut summary = Summary { reports, ..Summary::default() };
        assert!(summary.print(true).is_ok());
        summary.left_out.push("MySQL".into());
        assert!(summary.print(false).is_ok());
        assert_eq!(summary.print(true).unwrap_err().to_string(), "left out: MySQL");
    }
}
