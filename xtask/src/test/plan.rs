//! Which tests run in which round, how they are divided into jobs, and in which order.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{
    cluster,
    job::{Job, Program, Round},
    scripts::{SCRIPTS, Script},
    suites::{Suite, TestTarget},
    times::SlowTests,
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
    ("postgres-tests", "cluster::time_limits::"),
    ("server-tests", "sessions::leases::ending::"),
    ("cli-tests", "start::"),
    ("cli-tests", "init::servers::"),
    ("crates/cli unit tests", "cmd::demo::"),
];

/// The suite whose scenarios run again in the other languages.
const IN_OTHER_LANGUAGES: &str = "sdks/conformance/check";

/// The README's tests: the machines, the storage, the API on a directory, and both demos.
const MAIN: Selection = &[
    ("core-tests", ""),
    ("runtime-tests", ""),
    ("saga-tests", ""),
    ("flow-tests", ""),
    ("schema-tests", ""),
    ("log-tests", ""),
    ("events-tests", ""),
    ("storage-tests", ""),
    ("server-tests", ""),
    ("cli-tests", "demo::"),
    ("cli-tests", "demo_saga::"),
];

/// The exceptions from [`MAIN`].
const NOT_MAIN: Selection = &[("schema-tests", "random::"), ("server-tests", "cluster::")];

/// The repeats that are never cut to a chosen set. MySQL is another product than MariaDB, and the
/// node sends it other statements.
const ALWAYS_REPEATED: Selection = &[("participants-tests", "mysql::")];

/// The tests that take too long for every change, and run only in [`Scope::EveryRound`].
const ONLY_BEFORE_RELEASE: Selection = &[
    ("crates/brokers/clients/check", "tests/test_kafka_cluster.py"),
    ("crates/brokers/clients/check", "tests/test_nats_cluster.py"),
    ("crates/brokers/clients/check", "tests/test_rabbitmq_cluster.py"),
];

/// The suite that only computes.
const IDLE_WORK: &str = "sim-tests";

/// Which part of all tests runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The tests of the product's main job.
    Main,
    /// The tests of [`Self::All`] that are not in [`Self::Main`].
    Rest,
    /// Every test once, and a chosen set again on clusters and on the newest databases.
    All,
    /// Every test in every round.
    EveryRound,
}

impl Scope {
    fn has(self, round: Round, suite: &str, test: &str) -> bool {
        let is_main =
            round == Round::First && selects(MAIN, suite, test) && !selects(NOT_MAIN, suite, test);
        match self {
            Self::Main => is_main,
            Self::Rest => !is_main,
            Self::All | Self::EveryRound => true,
        }
    }

    /// Whether it may have tests of this suite.
    pub fn has_suite(self, suite: &str) -> bool {
        self != Self::Main || MAIN.iter().any(|(name, _)| *name == suite)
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
    fn admits(self, name: &str) -> bool {
        let has_one = |parts: &[String]| parts.iter().any(|part| name.contains(part));
        (self.any_of.is_empty() || has_one(self.any_of)) && !has_one(self.none_of)
    }

    /// Whether it may admit a test of a suite that is not built yet.
    pub fn may_admit(self, target: &TestTarget) -> bool {
        let prefix = format!("{} ", target.suite);
        let may_match = |part: &String| match part.rsplit_once(' ') {
            _ if prefix.contains(part) => true,
            Some((suite, path)) => {
                target.suite.ends_with(suite) && target.identifiers.may_form(path)
            }
            None => target.identifiers.may_form(part),
        };
        (self.any_of.is_empty() || self.any_of.iter().any(may_match))
            && !self.none_of.iter().any(|part| prefix.contains(part))
    }
}

fn job(suite: &str, round: Round, program: Program) -> Job {
    Job { suite: suite.into(), round, program, is_idle_work: suite == IDLE_WORK }
}

/// The jobs that are known without a build: the scripts, and the examples in Rust's documentation.
pub fn other_jobs(scope: Scope, filter: Filter<'_>) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for script in SCRIPTS.iter().filter(|script| scope.has_suite(script.path)) {
        let Script { path, .. } = script;
        let mut files = script.test_files()?;
        files.retain(|file| filter.admits(&format!("{path} {file}")));
        files
            .retain(|file| scope == Scope::EveryRound || !selects(ONLY_BEFORE_RELEASE, path, file));
        let rounds = [Round::First, Round::OtherLanguages].into_iter();
        for round in rounds.filter(|round| runs_in(*round, path, "")) {
            let programs = files.iter().cloned().map(|file| Program::Script { script, file });
            jobs.extend(programs.map(|program| job(path, round, program)));
        }
    }
    if scope.has_suite("documentation") && filter.admits("documentation") {
        jobs.push(job("documentation", Round::First, Program::Documentation));
    }
    Ok(jobs)
}

/// The jobs for those tests of the built suites that the filter admits.
pub fn rust_jobs(suites: &[Suite], scope: Scope, filter: Filter<'_>, slow: &SlowTests) -> Vec<Job> {
    let mut jobs = Vec::new();
    for round in [Round::First, Round::Spread, Round::Standby, Round::Newest] {
        for Suite { name, executable, directory, tests } in suites {
            let mut tests = tests.clone();
            tests.retain(|test| runs_in(round, name, test));
            if round != Round::First && scope != Scope::EveryRound {
                tests = chosen_set(round, name, &tests, slow);
                tests.retain(|test| !is_left_to_the_other_cluster(round, test));
            }
            tests.retain(|it| scope.has(round, name, it) && filter.admits(&format!("{name} {it}")));
            let group = round.group(name);
            let is_slow =
                |test: &String| name == IDLE_WORK || slow.seconds(&format!("{group}: {test}")) > 0;
            let (alone, together): (Vec<_>, Vec<_>) = tests.into_iter().partition(is_slow);
            for batch in alone.chunks(1).chain(together.chunks(TESTS_PER_JOB)) {
                let program = Program::Rust {
                    executable: executable.clone(),
                    directory: directory.clone(),
                    tests: batch.into(),
                };
                jobs.push(job(name, round, program));
            }
        }
    }
    jobs
}

/// Puts the longest jobs first.
pub fn sort(jobs: &mut [Job], slow: &SlowTests) {
    jobs.sort_by_cached_key(|job| Reverse(slow.seconds(&job.title())));
}

/// One test of each module, so that every feature meets a cluster and every database. A slow test
/// is chosen only if its module has no other.
fn chosen_set(round: Round, suite: &str, tests: &[String], slow: &SlowTests) -> Vec<String> {
    let mut tests = tests.to_vec();
    let group = round.group(suite);
    tests.sort_by_cached_key(|test| slow.seconds(&format!("{group}: {test}")) > 0);
    let mut modules = BTreeSet::new();
    tests.retain(|test| {
        let module = test.rsplit_once("::").map(|(module, _)| module.to_owned());
        modules.insert(module) || selects(ALWAYS_REPEATED, suite, test)
    });
    tests
}

/// The two kinds of cluster share the modules, by the letters of their names.
fn is_left_to_the_other_cluster(round: Round, test: &str) -> bool {
    let module = test.rsplit_once("::").map_or("", |(module, _)| module);
    let is_even = module.bytes().map(usize::from).sum::<usize>().is_multiple_of(2);
    match round {
        Round::Standby => is_even && cluster::runs_in(Round::Spread, test),
        Round::Spread => !is_even && cluster::runs_in(Round::Standby, test),
        _ => false,
    }
}

fn runs_in(round: Round, suite: &str, test: &str) -> bool {
    match round {
        Round::First => true,
        Round::OtherLanguages => suite == IN_OTHER_LANGUAGES,
        Round::Newest => selects(ON_NEWEST, suite, test),
        Round::Standby | Round::Spread => suite == cluster::SUITE && cluster::runs_in(round, test),
    }
}

fn selects(selection: Selection, suite: &str, test: &str) -> bool {
    selection.iter().any(|(name, start)| *name == suite && test.starts_with(start))
}

/// Fails if an entry selects no test, as after a rename, which would silently empty a round.
pub fn check_selections(suites: &[Suite], not_built: &[TestTarget]) -> Result<()> {
    let cluster = cluster::MODULES.iter().map(|module| (cluster::SUITE, *module));
    let listed = [ON_NEWEST, MAIN, NOT_MAIN, ALWAYS_REPEATED].concat();
    for (name, start) in listed.into_iter().chain(cluster) {
        let mut tests = suites.iter().filter(|it| it.name == name).flat_map(|it| &it.tests);
        let is_unknown = not_built.iter().any(|target| target.suite == name);
        if !is_unknown && !tests.any(|test| test.starts_with(start)) {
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
            suite("server-tests", &["config::a", "sagas::a", "sagas::b", "sagas::c"]),
        ];
        let any_of = Vec::from_iter(filter.map(String::from));
        let filter = Filter { any_of: &any_of, none_of: &[] };
        let mut jobs = other_jobs(scope, filter).unwrap();
        jobs.extend(rust_jobs(&suites, scope, filter, &SlowTests::default()));
        let mut names: Vec<_> = jobs.iter().flat_map(Job::test_names).collect();
        names.sort();
        names
    }

    #[test]
    fn the_main_tests_and_the_rest_are_all_tests_once() {
        let mut both = [names(Scope::Main, None), names(Scope::Rest, None)].concat();
        both.sort();
        assert_eq!(both, names(Scope::All, None));
        assert!(both.windows(2).all(|pair| pair[0] != pair[1]));
    }

    #[test]
    fn a_filter_keeps_every_round_of_its_tests() {
        let rounds = [", on a spread cluster", ", through a standby", ""];
        let wanted = rounds.map(|round| format!("server-tests{round}: sagas::a"));
        assert_eq!(names(Scope::EveryRound, Some("server-tests sagas::a")), wanted);
    }

    #[test]
    fn only_repeats_and_brokers_clusters_are_left_to_a_release_and_each_module_keeps_one() {
        let all = names(Scope::All, None);
        let mut cut = names(Scope::EveryRound, None);
        cut.retain(|name| !all.contains(name));
        let wanted = [
            "crates/brokers/clients/check: tests/test_kafka_cluster.py",
            "crates/brokers/clients/check: tests/test_nats_cluster.py",
            "crates/brokers/clients/check: tests/test_rabbitmq_cluster.py",
            "server-tests, on a spread cluster: sagas::a",
            "server-tests, on a spread cluster: sagas::b",
            "server-tests, on a spread cluster: sagas::c",
            "server-tests, through a standby: sagas::b",
            "server-tests, through a standby: sagas::c",
        ];
        assert_eq!(cut, wanted);
    }

    #[test]
    fn a_slow_test_is_repeated_only_if_its_module_has_no_other() {
        let tests = ["keys::a", "sagas::a", "sagas::b"].map(String::from);
        let group = Round::Spread.group("server-tests");
        let slow = SlowTests(tests[..2].iter().map(|it| (format!("{group}: {it}"), 20)).collect());
        let chosen = chosen_set(Round::Spread, "server-tests", &tests, &slow);
        assert_eq!(chosen, ["sagas::b", "keys::a"]);
    }

    #[test]
    fn a_slow_test_runs_alone_and_first() {
        let slow = SlowTests([("log-tests: b".into(), 20), ("log-tests: d".into(), 30)].into());
        let filter = Filter { any_of: &[], none_of: &[] };
        let suites = [suite("log-tests", &["a", "b", "c", "d"])];
        let mut jobs = rust_jobs(&suites, Scope::All, filter, &slow);
        sort(&mut jobs, &slow);
        assert_eq!(Vec::from_iter(jobs.iter().map(|job| job.parts().concat())), ["d", "b", "ac"]);
    }

    #[test]
    fn a_test_needs_one_of_the_filters_and_none_of_the_skipped_parts() {
        let (any_of, none_of) = (["locks::", "sagas::"].map(String::from), ["kill::".into()]);
        let filter = Filter { any_of: &any_of, none_of: &none_of };
        let names = ["server-tests locks::a", "server-tests sagas::a", "kill::locks::a", "keys::a"];
        assert_eq!(names.map(|name| filter.admits(name)), [true, true, false, false]);
    }

    #[test]
    fn the_rest_has_the_scenarios_in_every_language() {
        let file = Some("conformance/check scenarios/test_locks.py");
        let name = |round| format!("sdks/conformance/check{round}: scenarios/test_locks.py");
        assert_eq!(names(Scope::Rest, file), [name(", in the other languages"), name("")]);
    }

    #[test]
    fn a_selection_without_tests_is_refused() {
        let error = check_selections(&[suite("participants-tests", &["postgres::a"])], &[]);
        assert!(error.unwrap_err().to_string().contains("`participants-tests mysql::`"));
    }
}
