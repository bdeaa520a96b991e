//! Which tests run in which round, how they are divided into jobs, and in which order.

use super::{
    cluster,
    job::{Job, Program, Round},
    scripts::{SCRIPTS, Script},
    suites::Suite,
};
use crate::Result;

/// Tests, each entry as a suite and the beginning of a path.
type Selection = &'static [(&'static str, &'static str)];

/// The most tests of one job. They share the start of a process, and its caches.
const TESTS_PER_JOB: usize = 12;

/// The tests that run again on MySQL and on the newest PostgreSQL.
const ON_NEWEST: Selection = &[
    ("participants-tests", "mysql::"),
    ("participants-tests", "postgres::"),
    ("participants-tests", "waits::"),
    ("server-tests", "sessions::leases::ending::"),
    ("cli-tests", "start::"),
    ("cli-tests", "init::servers::"),
];

/// The suite whose scenarios run again in the other languages.
const IN_OTHER_LANGUAGES: &str = "sdks/conformance/check";

/// The tests of the first round that only `--all` runs.
const ONLY_IN_ALL: Selection = &[
    // Kills on a cluster, at every stop, or for minutes.
    ("cli-tests", "kill::cluster::"),
    ("cli-tests", "kill::copied::"),
    ("cli-tests", "kill::lost::"),
    ("cli-tests", "kill::matrix::"),
    ("cli-tests", "kill::services::"),
    ("cli-tests", "kill::sessions::"),
    ("cli-tests", "kill::waits::order::"),
    ("cli-tests", "kill::waits::transfer::"),
    ("crates/brokers/clients/check", "tests/test_crashes.py"),
    // The same kills as on the event store and NATS, and as in the Python shop.
    ("example-choreography-tests", "kills::on_kafka"),
    ("example-choreography-tests", "kills::on_rabbitmq"),
    ("examples/shop/go/start", "python/test_kills.py"),
    ("examples/shop/java/start", "python/test_kills.py"),
    ("examples/shop/typescript/start", "test/kills.test.ts"),
    // Packaging.
    ("sdks/python/check", "tests/test_package.py"),
    ("sdks/typescript/check", "test/package.test.ts"),
    // Explorations.
    ("schema-tests", "random::"),
    ("sim-tests", ""),
];

/// What the summary says about the tests that only `--all` runs.
pub const NOT_IN_QUICK: &str = "`cargo xtask test --all` also repeats tests on clusters, on other \
    databases and brokers and in the other languages, kills processes at every stop, installs the \
    SDKs' packages, and runs the model checker.";

/// Tests that take long. Each is a job of its own, and they start first, in this order, so that the
/// run does not end with one of them alone.
const SLOW: Selection = &[
    ("cli-tests", "manual::"),
    ("cli-tests", "kill::matrix::"),
    ("cli-tests", "kill::"),
    ("histories-tests", "random::"),
    ("example-choreography-tests", ""),
];

/// The suite that only computes.
const IDLE_WORK: &str = "sim-tests";

/// Which part of all tests runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Every feature once.
    Quick,
    /// The tests of [`Self::All`] that are not in [`Self::Quick`].
    Rest,
    /// Every test in every round.
    All,
}

impl Scope {
    fn has(self, round: Round, suite: &str, test: &str) -> bool {
        let is_quick = round == Round::First && position(ONLY_IN_ALL, suite, test).is_none();
        self == Self::All || is_quick == (self == Self::Quick)
    }
}

/// Chooses tests by parts of their suite and path.
#[derive(Clone, Copy)]
pub struct Filter<'a> {
    /// A test needs one of these parts, unless there are none.
    pub any_of: &'a [String],
    /// A test with one of these parts is left out.
    pub none_of: &'a [String],
}

impl Filter<'_> {
    pub fn admits(self, name: &str) -> bool {
        let has_one = |parts: &[String]| parts.iter().any(|part| name.contains(part));
        (self.any_of.is_empty() || has_one(self.any_of)) && !has_one(self.none_of)
    }
}

/// The jobs for the tests that the filter admits, in the order of their start.
pub fn jobs(suites: &[Suite], scope: Scope, filter: Filter<'_>) -> Result<Vec<Job>> {
    let is_wanted = |round, suite: &str, test: &str| {
        scope.has(round, suite, test) && filter.admits(&format!("{suite} {test}"))
    };
    let job = |suite: &str, round, program| Job {
        suite: suite.into(),
        round,
        program,
        is_idle_work: suite == IDLE_WORK,
    };
    let mut jobs = Vec::new();
    for round in [Round::First, Round::OtherLanguages] {
        for script in SCRIPTS.iter().filter(|script| runs_in(round, script.path, "")) {
            let mut files = script.test_files()?;
            files.retain(|file| is_wanted(round, script.path, file));
            let programs = files.into_iter().map(|file| Program::Script { script, file });
            jobs.extend(programs.map(|program| job(script.path, round, program)));
        }
    }
    if is_wanted(Round::First, "documentation", "") {
        jobs.push(job("documentation", Round::First, Program::Documentation));
    }
    for round in [Round::First, Round::Spread, Round::Standby, Round::Newest] {
        for suite in suites {
            let Suite { name, executable, directory, tests } = suite;
            let is_due =
                |test: &&String| runs_in(round, name, test) && is_wanted(round, name, test);
            for tests in batches(name, tests.iter().filter(is_due).cloned().collect()) {
                let (executable, directory) = (executable.clone(), directory.clone());
                jobs.push(job(name, round, Program::Rust { executable, directory, tests }));
            }
        }
    }
    jobs.sort_by_key(|job| {
        let first = job.parts().first().map_or("", String::as_str);
        position(SLOW, &job.suite, first).unwrap_or(SLOW.len())
    });
    Ok(jobs)
}

fn runs_in(round: Round, suite: &str, test: &str) -> bool {
    match round {
        Round::First => true,
        Round::OtherLanguages => suite == IN_OTHER_LANGUAGES,
        Round::Newest => position(ON_NEWEST, suite, test).is_some(),
        Round::Standby | Round::Spread => suite == cluster::SUITE && cluster::runs_in(round, test),
    }
}

fn batches(suite: &str, tests: Vec<String>) -> Vec<Vec<String>> {
    let is_slow = |test: &String| suite == IDLE_WORK || position(SLOW, suite, test).is_some();
    let (slow, quick): (Vec<_>, Vec<_>) = tests.into_iter().partition(is_slow);
    slow.chunks(1).chain(quick.chunks(TESTS_PER_JOB)).map(Into::into).collect()
}

/// The first entry that selects this test.
fn position(selection: Selection, suite: &str, test: &str) -> Option<usize> {
    selection.iter().position(|(name, start)| *name == suite && test.starts_with(start))
}

/// Fails if an entry selects no test, as after a rename, which would silently empty a round.
pub fn check_selections(suites: &[Suite]) -> Result<()> {
    let cluster = cluster::MODULES.iter().map(|module| (cluster::SUITE, *module));
    for (name, start) in [ON_NEWEST, ONLY_IN_ALL, SLOW].concat().into_iter().chain(cluster) {
        let mut tests = suites.iter().filter(|it| it.name == name).flat_map(|it| &it.tests);
        let files = SCRIPTS.iter().find(|script| script.path == name).map(Script::test_files);
        let files = files.transpose()?.unwrap_or_default();
        if !tests.any(|test| test.starts_with(start)) && !files.iter().any(|file| file == start) {
            return Err(format!("the plan names `{name} {start}`, which has no tests").into());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suite(name: &str, tests: &[&str]) -> Suite {
        let tests = tests.iter().map(|test| (*test).into()).collect();
        Suite { name: name.into(), executable: name.into(), directory: "/".into(), tests }
    }

    fn names(scope: Scope, filter: Option<&str>) -> Vec<String> {
        let suites = [
            suite("cli-tests", &["kill::cluster::a", "kill::locks::a", "start::a"]),
            suite("server-tests", &["config::a", "sagas::a"]),
        ];
        let any_of = Vec::from_iter(filter.map(String::from));
        let filter = Filter { any_of: &any_of, none_of: &[] };
        let mut names: Vec<_> =
            jobs(&suites, scope, filter).unwrap().iter().flat_map(Job::test_names).collect();
        names.sort();
        names
    }

    #[test]
    fn the_quick_tests_and_the_rest_are_all_tests_once() {
        let mut both = [names(Scope::Quick, None), names(Scope::Rest, None)].concat();
        both.sort();
        assert_eq!(both, names(Scope::All, None));
        assert!(both.windows(2).all(|pair| pair[0] != pair[1]));
    }

    #[test]
    fn a_filter_keeps_every_round_of_its_tests() {
        let rounds = [", on a spread cluster", ", through a standby", ""];
        let wanted = rounds.map(|round| format!("server-tests{round}: sagas::a"));
        assert_eq!(names(Scope::All, Some("server-tests sagas::")), wanted);
    }

    #[test]
    fn a_test_needs_one_of_the_filters_and_none_of_the_skipped_parts() {
        let (any_of, none_of) = (["locks::", "sagas::"].map(String::from), ["kill::".into()]);
        let filter = Filter { any_of: &any_of, none_of: &none_of };
        let names = ["server-tests locks::a", "server-tests sagas::a", "kill::locks::a", "keys::a"];
        assert_eq!(names.map(|name| filter.admits(name)), [true, true, false, false]);
    }

    #[test]
    fn the_other_languages_are_left_to_the_rest() {
        let file = Some("conformance/check scenarios/test_locks.py");
        let name = |round| format!("sdks/conformance/check{round}: scenarios/test_locks.py");
        assert_eq!(names(Scope::Quick, file), [name("")]);
        assert_eq!(names(Scope::Rest, file), [name(", in the other languages")]);
    }

    #[test]
    fn a_selection_without_tests_is_refused() {
        let error = check_selections(&[suite("participants-tests", &["postgres::a"])]);
        assert!(error.unwrap_err().to_string().contains("`participants-tests mysql::`"));
    }
}
