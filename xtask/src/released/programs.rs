//! Runs the release's programs: its SDKs against today's node, and its tests and bookings against
//! today's SDKs and node.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use super::{Checkout, Options, corrections::Corrections};
use crate::{
    Result,
    process::Interrupt,
    repo,
    servers::DATABASES,
    test::{
        self,
        job::{Job, JobResult, Program, Round},
        plan::Filter,
        queue::{self, Settings},
        scripts::Script,
        suites::build_programs,
        summary::Summary,
    },
};

const CONFORMANCE: &str = "sdks/conformance/check";
/// The release's program in Rust is left out, because it would need a build of its own.
const LANGUAGES: &str = "python,python-asyncio,typescript,go,java";

/// The suites of each checkout, in the order of their installation. `sdks/java/check` comes last,
/// because the others install its jars again.
const SUITES: [(Checkout, &str); 10] = [
    (Checkout::ReleasedSdks, CONFORMANCE),
    (Checkout::ReleasedTests, CONFORMANCE),
    (Checkout::ReleasedTests, "examples/booking/java/start"),
    (Checkout::ReleasedTests, "examples/booking/python/start"),
    (Checkout::ReleasedTests, "examples/booking/typescript/start"),
    (Checkout::ReleasedTests, "examples/booking/go/start"),
    (Checkout::ReleasedTests, "sdks/python/check"),
    (Checkout::ReleasedTests, "sdks/typescript/check"),
    (Checkout::ReleasedTests, "sdks/go/check"),
    (Checkout::ReleasedTests, "sdks/java/check"),
];

/// One file of tests.
struct Check {
    suite: String,
    script: &'static Script,
    file: String,
}

impl Check {
    fn name(&self) -> String {
        format!("{} {}", self.suite, self.file)
    }

    fn jobs(&self) -> impl Iterator<Item = Job> {
        let other_languages = self.suite.ends_with(CONFORMANCE).then_some(Round::OtherLanguages);
        [Round::First].into_iter().chain(other_languages).map(|round| Job {
            suite: self.suite.clone(),
            round,
            program: Program::Script { script: self.script, file: self.file.clone() },
            is_idle_work: false,
        })
    }
}

/// Runs or lists the files of tests that the filter admits, and returns their number.
pub fn check(filter: Filter<'_>, options: &Options, list: &mut Corrections) -> Result<usize> {
    let target = repo::target_directory()?;
    let mut checks = all_checks(&target)?;
    list.require_checks("released-", |name| checks.iter().any(|check| check.name() == name))?;
    checks.retain(|check| filter.admits(&check.name()));
    if options.list || checks.is_empty() {
        checks.iter().for_each(|check| println!("{}", check.name()));
        return Ok(checks.len());
    }
    let interrupt = Interrupt::listen()?;
    let binary = match &options.binary {
        Some(binary) => fs::canonicalize(binary)?,
        None => {
            build_programs(&["handfast"].into(), &interrupt)?;
            target.join("debug/handfast")
        }
    };
    for suite in checks.chunk_by(|one, other| one.suite == other.suite) {
        suite[0].script.install(&interrupt)?;
    }
    let mut variables = vec![
        ("HANDFAST_TEST_REQUIRED", "1".into()),
        ("HANDFAST_BINARY", binary.display().to_string()),
        ("HANDFAST_TEST_LANGUAGES", LANGUAGES.into()),
    ];
    variables.extend(test::variables()?);
    let settings = Settings {
        workers: test::workers(options.jobs),
        keep: false,
        has_pooler: false,
        databases: DATABASES.into(),
        variables,
    };
    let (jobs, mut summary) = (checks.iter().flat_map(Check::jobs).collect(), Summary::default());
    queue::run(jobs, &settings, &interrupt, &mut summary)?;
    for check in &checks {
        let titles: Vec<_> = check.jobs().flat_map(|job| job.test_names()).collect();
        let results = summary.results.iter().filter(|result| titles.contains(&result.title));
        let passed: u64 = results.clone().map(|result| result.tally.passed).sum();
        let differences: BTreeMap<_, _> = results.flat_map(differences).collect();
        println!("{}: {passed} passed, {} differ", check.name(), differences.len());
        list.compare(&check.name(), differences);
    }
    Ok(checks.len())
}

fn all_checks(target: &Path) -> Result<Vec<Check>> {
    let (mut checks, mut roots) = (Vec::new(), BTreeMap::new());
    for checkout in [Checkout::ReleasedSdks, Checkout::ReleasedTests] {
        roots.insert(checkout.name(), checkout.write(target)?);
    }
    for (checkout, path) in SUITES {
        let script = Script::find(path);
        let script = script.ok_or(format!("`{path}` is not a suite"))?;
        let script = script.below(&roots[checkout.name()]);
        for file in script.test_files()? {
            checks.push(Check { suite: format!("{}/{path}", checkout.name()), script, file });
        }
    }
    Ok(checks)
}

/// The failed tests of a job, each with a description.
fn differences(result: &JobResult) -> Vec<(String, String)> {
    let JobResult { tally, output, .. } = result;
    // Before its final list, Node.js also marks the groups of failed tests.
    let report = output.split_once("✖ failing tests:").map_or(output.as_str(), |(_, list)| list);
    let failed: Vec<_> = report.lines().filter_map(failed_test).collect();
    let mut names: BTreeSet<_> = failed.iter().copied().collect();
    // A crash or a skipped test must not hide behind a listed failure.
    if tally.failed > failed.len() as u64 || tally.ignored > 0 || !tally.not_run.is_empty() {
        names.insert("(a test without a name in the output)");
    }
    names.into_iter().map(|name| (name.into(), "does not pass".into())).collect()
}

/// The test that a line of pytest, Go, Node.js or Maven reports as failed.
fn failed_test(line: &str) -> Option<&str> {
    if let Some(test) = line.strip_prefix("FAILED ").or_else(|| line.strip_prefix("ERROR ")) {
        let test = test.split(" - ").next().filter(|test| test.contains(".py"))?;
        Some(test.split_once("::").map_or(test, |(_, name)| name))
    } else if let Some(test) = line.strip_prefix("--- FAIL: ") {
        test.split(' ').next()
    } else if let Some(package) = line.strip_prefix("FAIL\t") {
        package.ends_with(']').then_some(package)
    } else if let Some(test) = line.strip_prefix("✖ ") {
        test.strip_suffix("ms)")?.rsplit_once(" (").map(|(name, _)| name)
    } else {
        line.strip_prefix("[ERROR] ")?.split_once(" -- Time elapsed: ").map(|(name, _)| name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(output: &str, failed: u64) -> Vec<String> {
        let (group, title, took, tally) = Default::default();
        let mut result = JobResult { group, title, took, tally, output: output.into() };
        result.tally.failed = failed;
        differences(&result).into_iter().map(|(name, _)| name).collect()
    }

    #[test]
    fn each_runner_names_its_failed_tests() {
        let output = "FAILED tests/test_a.py::test_b[go-shop] - assert 1 == 2\n\
                      --- FAIL: TestC (0.01s)\nFAIL\thandfast\t0.2s\n\
                      FAIL\thandfast/d [build failed]\n\
                      [ERROR] dev.G.h -- Time elapsed: 0.1 s <<< FAILURE!";
        let named = ["TestC", "dev.G.h", "handfast/d [build failed]", "test_b[go-shop]"];
        assert_eq!(names(output, 3), named);
        let output = "  ✖ e (f) (1.5ms)\n✖ group (2ms)\n✖ failing tests:\n✖ e (f) (1.5ms)";
        assert_eq!(names(output, 1), ["e (f)"]);
    }

    #[test]
    fn a_failure_without_a_name_is_a_difference() {
        assert_eq!(names("--- FAIL: TestC (0.01s)", 2).len(), 2);
        assert_eq!(names("Killed", 1).len(), 1);
    }
}
