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
    pub left_out: BTreeSet<String>,
    /// The second runs of failed jobs. They help to find the cause, and change no verdict.
    pub reruns: Vec<JobResult>,
}

impl Summary {
    /// Says at once what is left out, and again at the end.
    pub fn leave_out(&mut self, descriptions: impl IntoIterator<Item = String>) {
        for what in descriptions {
            if self.left_out.insert(what.clone()) {
                println!("LEFT OUT: {what}");
            }
        }
    }

    /// Fails if a test failed, or, where `all_required`, if something was left out.
    pub fn print(&self, took: Duration, all_required: bool) -> Result<()> {
        println!("\n================ summary ================");
        if !self.servers.is_empty() {
            println!("ran against {}", Vec::from_iter(self.servers.iter().cloned()).join(", "));
        }
        self.print_suites();
        self.print_slowest();
        println!();
        for what in &self.left_out {
            println!("LEFT OUT: {what}");
        }
        let total =
            |of: fn(&Tally) -> u64| self.results.iter().map(|it| of(&it.tally)).sum::<u64>();
        let not_run = total(|tally| tally.not_run.len() as u64);
        if not_run > 0 {
            println!("LEFT OUT: all or a part of {not_run} tests, marked `NOT RUN` above");
        }
        self.print_failures();
        let passed = total(|tally| tally.passed);
        let failed = total(|tally| tally.failed);
        println!("the tests took {}\n{passed} passed, {failed} failed", minutes(took));
        match (total(|tally| tally.ignored), self.left_out.first()) {
            _ if failed > 0 => Err(format!("{failed} tests failed").into()),
            (ignored @ 1.., _) => Err(format!("{ignored} tests are ignored").into()),
            (_, Some(what)) if all_required => Err(format!("left out: {what}").into()),
            _ if all_required && not_run > 0 => Err(format!("{not_run} tests did not run").into()),
            _ => Ok(()),
        }
    }

    fn print_failures(&self) {
        for JobResult { title, tally, .. } in self.results.iter().filter(|it| !it.tally.is_clean())
        {
            let alone = match self.reruns.iter().find(|rerun| rerun.title == *title) {
                Some(rerun) if rerun.tally.is_clean() => {
                    "; it passes alone: suspect load or a race"
                }
                Some(_) => "; it also fails alone",
                None => "",
            };
            println!("!!!! {title}{alone}");
            tally.problems.iter().for_each(|line| println!("!!!!     {line}"));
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
    fn a_job_that_passes_alone_has_still_failed() {
        let result = |tally| {
            let (group, title, output, took) = Default::default();
            JobResult { group, title, tally, output, took }
        };
        let summary = Summary {
            results: vec![result(Tally { failed: 1, ..Tally::default() })],
            reruns: vec![result(Tally { passed: 1, ..Tally::default() })],
            ..Summary::default()
        };
        assert!(summary.print(Duration::ZERO, false).is_err());
    }

    #[test]
    fn a_round_that_was_left_out_fails_only_where_all_is_required() {
        let mut summary = Summary::default();
        assert!(summary.print(Duration::ZERO, true).is_ok());
        summary.leave_out(["MySQL".into()]);
        assert!(summary.print(Duration::ZERO, false).is_ok());
        let error = summary.print(Duration::ZERO, true).unwrap_err();
        assert_eq!(error.to_string(), "left out: MySQL");
    }
}
