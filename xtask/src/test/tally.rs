//! Counts the results in the output of a suite.

use std::collections::BTreeMap;

use super::scripts;

/// The counts of a suite, read from its output.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub passed: u64,
    pub failed: u64,
    pub ignored: u64,
    /// Tests that passed, by the first word of their path.
    pub areas: BTreeMap<String, u64>,
    /// Lines in which a suite says that it did not run, or that a test failed.
    pub loud: Vec<String>,
    pub not_run: u64,
}

impl Tally {
    pub fn read(&mut self, line: &str) {
        let not_run = line.contains("NOT RUN");
        if not_run || line.strip_prefix("test ").is_some_and(|test| test.ends_with("... FAILED")) {
            self.loud.push(line.trim().into());
            self.not_run += u64::from(not_run);
        }
        if let Some(counts) = line.strip_prefix("test result: ") {
            self.add(counts);
        } else if let Some(counts) = scripts::counts(line) {
            self.add(&counts);
        }
        let passed = line.strip_prefix("test ").and_then(|test| test.strip_suffix(" ... ok"));
        if let Some((area, _)) = passed.and_then(|path| path.split_once("::")) {
            *self.areas.entry(area.into()).or_default() += 1;
        }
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
        for line in [
            "test postgres::prepares ... ok",
            "test postgres::refuses ... FAILED",
            "test result: FAILED. 1 passed; 1 failed; 0 ignored; 0 measured; 2 filtered out; \
             finished in 0.10s",
            "test result: ok. 4 passed; 0 failed; 3 ignored; 0 measured; 0 filtered out",
            "postgres: NOT RUN, no server",
        ] {
            tally.read(line);
        }
        assert_eq!((tally.passed, tally.failed, tally.ignored), (5, 1, 3));
        assert_eq!(tally.areas, BTreeMap::from([("postgres".into(), 1)]));
        assert_eq!(tally.not_run, 1);
        assert_eq!(
            tally.loud,
            ["test postgres::refuses ... FAILED", "postgres: NOT RUN, no server"]
        );
    }
}
