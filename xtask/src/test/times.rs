//! How long tests take. The slow ones are jobs of their own and start first, so that a run does not
//! end with one of them alone.

use std::{collections::BTreeMap, fs, path::PathBuf};

use super::job::JobResult;
use crate::{Result, repo};

/// A test, or a file of tests, is slow from this many seconds on.
const SLOW_SECONDS: u64 = 10;

/// The seconds of each slow test, by its line in `--list`.
#[derive(Default)]
pub struct SlowTests(pub BTreeMap<String, u64>);

impl SlowTests {
    fn file() -> PathBuf {
        repo::root().join("xtask/slow-tests.tsv")
    }

    pub fn read() -> Result<Self> {
        let text = fs::read_to_string(Self::file())?;
        let rows = text.lines().filter_map(|line| line.split_once('\t'));
        let entries = rows.map(|(seconds, name)| Ok((name.into(), seconds.parse()?)));
        entries.collect::<Result<_>>().map(Self)
    }

    /// Replaces the file with the slow tests of this run.
    pub fn record(results: &[JobResult]) -> Result<()> {
        Ok(fs::write(Self::file(), table(results, SLOW_SECONDS))?)
    }

    /// Zero for a test that is not slow.
    pub fn seconds(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or_default()
    }
}

/// A line with the seconds and the name of each test that took at least so long.
pub fn table(results: &[JobResult], least_seconds: u64) -> String {
    let mut times = BTreeMap::new();
    for JobResult { group, tally, .. } in results {
        for (took, test) in tally.times.iter().filter(|it| it.0.as_secs() >= least_seconds) {
            let name = if test.is_empty() { group.clone() } else { format!("{group}: {test}") };
            times.insert(name, took.as_secs());
        }
    }
    times.iter().map(|(name, seconds)| format!("{seconds}\t{name}\n")).collect()
}
