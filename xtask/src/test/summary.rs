//! The end of a run: counts, the slowest tests, and what failed or was left out.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{job::JobResult, tally::Tally};
use crate::Result;

/// How many of the slowest tests are listed.
const SLOWEST: usize = 15;

/// The results of all jobs.
#[derive(Default)]
pub struct Summary {
    /// Product and version of each kind of server.
    pub servers: BTreeSet<String>,
    pub results: Vec<JobResult>,
    /// What could not run on this machine, and why.
    pub left_out: Vec<String>,
}

impl Summary {
    /// Fails if a test failed, or, where `all_required`, if something was left out.
    pub fn print(&self, took: Duration, all_required: bool) -> Result<()> {
        println!("\n================ summary ================");
        println!("ran against {}", Vec::from_iter(self.servers.iter().cloned()).join(", "));
        self.print_suites();
        self.print_slowest();
        println!();
        for what in &self.left_out {
            println!("LEFT OUT: {what}");
        }
        for JobResult { group, tally, .. } in &self.results {
            tally.problems.iter().for_each(|line| println!("!!!! {group}: {line}"));
        }
        let total =
            |of: fn(&Tally) -> u64| self.results.iter().map(|it| of(&it.tally)).sum::<u64>();
        let (passed, failed) = (total(|tally| tally.passed), total(|tally| tally.failed));
        println!("the tests took {}\n{passed} passed, {failed} failed", minutes(took));
        let left_out = self.left_out.first().filter(|_| all_required);
        match (failed, total(|tally| tally.not_run), total(|tally| tally.ignored), left_out) {
            (0, 0, 0, None) => Ok(()),
            (0, 0, 0, Some(what)) => Err(format!("left out: {what}").into()),
            (0, 0, ignored, _) => Err(format!("{ignored} tests are ignored").into()),
            (0, tests, ..) => Err(format!("{tests} tests did not run").into()),
            (failed, ..) => Err(format!("{failed} tests failed").into()),
        }
    }

    fn print_suites(&self) {
        let mut groups: BTreeMap<&str, (u64, u64, Duration)> = BTreeMap::new();
        for JobResult { group, tally, took, .. } in &self.results {
            let sum = groups.entry(group).or_default();
            *sum = (sum.0 + tally.passed, sum.1 + tally.failed, sum.2 + *took);
        }
        println!("\n{:<46} {:>6} {:>6} {:>8}", "suite", "passed", "failed", "seconds");
        for (name, (passed, failed, took)) in groups {
            println!("{name:<46} {passed:>6} {failed:>6} {:>8.1}", took.as_secs_f64());
        }
    }

    fn print_slowest(&self) {
        let mut times = Vec::new();
        for JobResult { group, tally, .. } in &self.results {
            times.extend(tally.times.iter().map(|(took, test)| (*took, group, test)));
        }
        times.sort_by(|one, other| other.cmp(one));
        println!("\nthe slowest tests, and files of tests:");
        for (took, group, test) in times.into_iter().take(SLOWEST) {
            println!("{:>7.1} s  {group}: {test}", took.as_secs_f64());
        }
    }
}

/// Such as `12:05`.
pub fn minutes(time: Duration) -> String {
    format!("{:>2}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_that_was_left_out_fails_only_where_all_is_required() {
        let mut summary = Summary::default();
        assert!(summary.print(Duration::ZERO, true).is_ok());
        summary.left_out.push("MySQL".into());
        assert!(summary.print(Duration::ZERO, false).is_ok());
        let error = summary.print(Duration::ZERO, true).unwrap_err();
        assert_eq!(error.to_string(), "left out: MySQL");
    }
}
