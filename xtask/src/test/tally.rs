//! Counts the results in the output of a job.

use std::{collections::BTreeSet, time::Duration};

use handfast_testkit::NOT_RUN;

use super::scripts;

/// The counts of a job, read from its output.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub passed: u64,
    pub failed: u64,
    pub ignored: u64,
    /// The tests that have skipped themselves or a part, because they lack a server or a program.
    pub not_run: BTreeSet<String>,
    /// The lines that name a failed test.
    pub problems: Vec<String>,
    /// How long each test took.
    pub times: Vec<(Duration, String)>,
}

impl Tally {
    /// Reads a line that came so long after the job's start.
    pub fn read(&mut self, line: &str, since_start: Duration) {
        let skipped = line.strip_prefix(NOT_RUN).and_then(|report| report.split_once(": "));
        self.not_run.extend(skipped.map(|(test, _)| test.into()));
        let result = line.strip_prefix("test ").and_then(|test| test.split_once(" ... "));
        if result.is_some_and(|(_, word)| word == "FAILED") {
            self.problems.push(line.trim().into());
        }
        if let Some(counts) = line.strip_prefix("test result: ") {
            self.add(counts);
        } else if let Some(counts) = scripts::counts(line) {
            self.add(&counts);
        } else if let Some((test, _)) = result {
            // The tests of a job run one after the other.
            let earlier: Duration = self.times.iter().map(|(took, _)| *took).sum();
            self.times.push((since_start.saturating_sub(earlier), test.into()));
        }
    }

    /// Whether no test has failed or was ignored.
    pub fn is_clean(&self) -> bool {
        self.failed + self.ignored == 0
    }

    /// Adds `ok. 3 passed; 0 failed; 0 ignored; …`.
    fn add(&mut self, counts: &str) {
        for count in counts.split([';', '.']) {
            let mut words = count.split_whitespace();
            let number = words.next().and_then(|word| word.parse::<u64>().ok());
            match (number, words.next()) {
                (Some(number), Some("passed")) => self.passed += number,
                (Some(number), Some("failed")) => self.failed += number,
                (Some(number), Some("ignored")) => self.ignored += number,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_summed_and_silence_is_heard() {
        let mut tally = Tally::default();
        for (second, line) in (1..).zip([
            "test postgres::prepares ... ok",
            "test postgres::refuses ... FAILED",
            "test result: FAILED. 1 passed; 1 failed; 0 ignored; 0 measured; 2 filtered out; \
             finished in 0.10s",
            "test result: ok. 4 passed; 0 failed; 3 ignored; 0 measured; 0 filtered out",
            "NOT RUN: mysql::prepares: no server",
            "NOT RUN: mysql::prepares: no second server",
        ]) {
            tally.read(line, Duration::from_secs(second * second));
        }
        assert_eq!((tally.passed, tally.failed, tally.ignored), (5, 1, 3));
        let times = [(1, "postgres::prepares"), (3, "postgres::refuses")];
        assert_eq!(tally.times, times.map(|(took, test)| (Duration::from_secs(took), test.into())));
        assert_eq!(Vec::from_iter(tally.not_run), ["mysql::prepares"]);
        assert_eq!(tally.problems, ["test postgres::refuses ... FAILED"]);
    }
}
