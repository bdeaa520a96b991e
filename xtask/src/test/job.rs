//! A job: one process, which runs a few tests one after the other.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use super::{scripts::Script, suites::WORKSPACE, tally::Tally};
use crate::{
    install::find_in_path,
    process::{Interrupt, follow},
    repo,
};

/// The longest time of a job. A test that hangs must not hang the run.
const JOB_WITHIN: Duration = Duration::from_secs(30 * 60);
/// The same for a job at the lowest priority.
const IDLE_JOB_WITHIN: Duration = Duration::from_secs(60 * 60);

/// With AVX-512, glibc's `memcmp` takes a quarter of the time of an exploration whose states have
/// empty texts.
const WITHOUT_AVX_512: &str = "glibc.cpu.hwcaps=-AVX512VL";

/// The servers and the topology on which a test runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Round {
    /// Debian's databases, a node on a data directory, and the first language of the conformance
    /// suite.
    First,
    /// The other languages of the conformance suite.
    OtherLanguages,
    /// MySQL and the newest PostgreSQL.
    Newest,
    /// An owner and a standby.
    Standby,
    /// Three nodes that each have a share.
    Spread,
}

impl Round {
    /// The name of a suite in this round.
    pub fn group(self, suite: &str) -> String {
        let round = match self {
            Self::First => "",
            Self::OtherLanguages => ", in the other languages",
            Self::Newest => ", on the newest databases",
            Self::Standby => ", through a standby",
            Self::Spread => ", on a spread cluster",
        };
        format!("{suite}{round}")
    }

    /// The environment variable that tells the tests' harness about the round.
    fn variable(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::First => Some(("HANDFAST_TEST_ROUND", "first-language")),
            Self::OtherLanguages => Some(("HANDFAST_TEST_ROUND", "other-languages")),
            Self::Newest => None,
            Self::Standby => Some(("HANDFAST_TEST_STORAGE", "postgres")),
            Self::Spread => Some(("HANDFAST_TEST_STORAGE", "spread")),
        }
    }
}

/// What a job starts.
#[derive(Clone)]
pub enum Program {
    /// These tests of a test binary, in the directory of its package.
    Rust { executable: PathBuf, directory: PathBuf, tests: Vec<String> },
    /// The examples in Rust's documentation.
    Documentation,
    /// One file of a suite in another language.
    Script { script: &'static Script, file: String },
}

/// One entry of the queue.
#[derive(Clone)]
pub struct Job {
    pub suite: String,
    pub round: Round,
    pub program: Program,
    /// It only computes, so it runs beside the workers, on the processor time that they leave.
    pub is_idle_work: bool,
}

/// How a job ended.
pub struct JobResult {
    /// Its suite and round.
    pub group: String,
    /// What it ran, in a few words.
    pub title: String,
    pub tally: Tally,
    pub output: String,
    pub took: Duration,
}

impl Job {
    fn group(&self) -> String {
        self.round.group(&self.suite)
    }

    /// The paths of its tests, or its file. Empty if it runs a whole suite.
    pub fn parts(&self) -> &[String] {
        match &self.program {
            Program::Rust { tests, .. } => tests,
            Program::Script { file, .. } => std::slice::from_ref(file),
            Program::Documentation => &[],
        }
    }

    /// One line for each of its parts.
    pub fn test_names(&self) -> Vec<String> {
        match self.parts() {
            [] => vec![self.group()],
            parts => parts.iter().map(|part| format!("{}: {part}", self.group())).collect(),
        }
    }

    pub fn title(&self) -> String {
        let first = self.test_names().swap_remove(0);
        match self.parts().len() {
            0 | 1 => first,
            count => format!("{first} and {} more", count - 1),
        }
    }

    /// Keeps only the wanted tests, and returns whether any work is left.
    pub fn retain_tests(&mut self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let Program::Rust { tests, .. } = &mut self.program else {
            return self.parts().iter().all(|file| is_wanted(file));
        };
        tests.retain(|test| is_wanted(test));
        !tests.is_empty()
    }

    fn command(&self) -> Command {
        let mut command = match &self.program {
            Program::Rust { executable, directory, tests } => {
                let mut command = match self.is_idle_work {
                    true => at_lowest_priority(executable),
                    false => Command::new(executable),
                };
                if self.is_idle_work {
                    command.env("GLIBC_TUNABLES", WITHOUT_AVX_512);
                }
                command.args(["--test-threads=1", "--exact"]).args(tests);
                command.current_dir(directory).env("CARGO_MANIFEST_DIR", directory);
                command
            }
            Program::Documentation => {
                let mut command = repo::cargo();
                command.args(["test", "--doc", "--no-fail-fast"]).args(WORKSPACE);
                command
            }
            Program::Script { script, file } => {
                let mut command = script.command("test");
                command.arg(file);
                command
            }
        };
        command.envs(self.round.variable());
        command
    }

    /// Runs it with these further environment variables.
    pub fn run(&self, variables: &[(&str, String)], interrupt: &Interrupt) -> JobResult {
        let mut command = self.command();
        command.envs(variables.iter().cloned());
        let within = if self.is_idle_work { IDLE_JOB_WITHIN } else { JOB_WITHIN };
        let (started, mut tally, mut output) = (Instant::now(), Tally::default(), String::new());
        let ended = follow(&mut command, interrupt, within, |_, line| {
            tally.read(line, started.elapsed());
            output.extend([line, "\n"]);
        });
        // A crash or a hang leaves no result line, but it is a failure, too.
        let failure = match (ended, &self.program) {
            (Err(error), _) => Some(error.to_string()),
            (Ok(status), _) if !status.success() => Some(status.to_string()),
            (_, Program::Rust { tests, .. }) if tally.passed != tests.len() as u64 => {
                Some(format!("only {} of {} tests passed", tally.passed, tests.len()))
            }
            _ => None,
        };
        if let Some(why) = failure.filter(|_| tally.failed == 0) {
            tally.problems.push(format!("{}: {why}", self.title()));
            tally.failed += 1;
        }
        // The test harness counts a test that has skipped itself as passed.
        tally.passed = tally.passed.saturating_sub(tally.not_run.len() as u64);
        let (group, title, took) = (self.group(), self.title(), started.elapsed());
        if !matches!(self.program, Program::Rust { .. }) {
            tally.times = vec![(took, self.parts().join(" "))];
        }
        JobResult { group, title, tally, output, took }
    }
}

/// Linux's idle class gives way to a waking test at once, where `nice` first ends its time slice.
fn at_lowest_priority(executable: &Path) -> Command {
    let (program, options) = match find_in_path("chrt") {
        Some(_) => ("chrt", ["--idle", "0"]),
        None => ("nice", ["-n", "19"]),
    };
    let mut command = handfast_testkit::system_command(program);
    command.args(options).arg(executable);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(executable: &str, tests: &[&str]) -> Job {
        let tests = tests.iter().map(|test| (*test).into()).collect();
        let program = Program::Rust { executable: executable.into(), directory: "/".into(), tests };
        Job { suite: "suite".into(), round: Round::First, program, is_idle_work: false }
    }

    #[test]
    fn a_process_that_ends_without_the_results_of_its_tests_has_failed() {
        for executable in ["true", "false", "/missing"] {
            let result = job(executable, &["a"]).run(&[], &Interrupt::default());
            assert_eq!((result.tally.passed, result.tally.failed), (0, 1), "{executable}");
        }
    }
}
