//! The suites in other languages than Rust. Each is a script that installs its libraries.

use std::{process::Command, time::Duration};

use super::job::Job;
use crate::{
    Result,
    install::Needs,
    process::{Interrupt, follow, output},
    repo,
};

const INSTALL_WITHIN: Duration = Duration::from_secs(30 * 60);

/// A script that takes the arguments `install` and `test FILE`.
pub struct Script {
    /// Its path from the root.
    pub path: &'static str,
    /// The directory of its tests, from that of the script.
    directory: &'static str,
    /// The names of their files as a pattern for `find`, or their paths if it has a `/`.
    pattern: &'static str,
    /// The programs that it needs.
    needs: &'static [&'static str],
}

/// Every such script. The suites with the longest files come first.
pub static SCRIPTS: [Script; 13] = [
    Script::new("crates/brokers/clients/check", "tests", "test_*.py", &["python3", "mvn"]),
    Script::new("sdks/java/check", "", "*/src/test", &["mvn"]),
    Script::new(
        "sdks/conformance/check",
        "scenarios",
        "test_*.py",
        &["python3", "npm", "go", "mvn"],
    ),
    Script::new("examples/booking/java/start", "..", "test_booking.py", &["python3", "mvn"]),
    Script::new("examples/booking/python/start", "..", "test_booking*.py", &["python3"]),
    Script::new("examples/booking/typescript/start", "..", "test_booking.py", &["python3", "npm"]),
    Script::new("examples/booking/go/start", "..", "test_booking.py", &["python3", "go"]),
    Script::new("examples/booking/rust/start", "..", "test_booking.py", &["python3"]),
    Script::new("examples/order/third-party/start", "", "test_books.py", &["npm", "mvn"]),
    Script::new("web/check", "test", "*.test.js", &["npm", "chromium"]),
    Script::new("sdks/python/check", "tests", "test_*.py", &["python3"]),
    Script::new("sdks/typescript/check", "", "*.test.?s", &["npm"]),
    Script::new("sdks/go/check", "", "go.mod", &["go"]),
];

impl Script {
    const fn new(
        path: &'static str,
        directory: &'static str,
        pattern: &'static str,
        needs: &'static [&'static str],
    ) -> Self {
        Self { path, directory, pattern, needs }
    }

    /// The script that is this suite.
    pub fn find(suite: &str) -> Option<&'static Self> {
        SCRIPTS.iter().find(|script| script.path == suite)
    }

    /// Fails if a program that it needs is missing.
    pub fn check_programs(&self) -> Result<()> {
        Needs { programs: self.needs, packages: &[] }.check()
    }

    /// Its files of tests, relative to the script, in order.
    pub fn test_files(&self) -> Result<Vec<String>> {
        let mut find = handfast_testkit::system_command("find");
        find.current_dir(repo::root().join(self.path).with_file_name(""));
        find.arg(format!("./{}", self.directory));
        find.args(["(", "-name", "node_modules", "-o", "-name", "dist", ")", "-prune"]);
        let matched = if self.pattern.contains('/') { "-path" } else { "-name" };
        find.args(["-o", matched, self.pattern, "-print"]);
        let found = output(&mut find)?;
        let mut files: Vec<String> =
            found.lines().map(|file| file.trim_start_matches(['.', '/']).into()).collect();
        if files.is_empty() {
            return Err(format!("`{}` has no tests", self.path).into());
        }
        files.sort();
        Ok(files)
    }

    pub fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(repo::root().join(self.path));
        command.arg(verb);
        command
    }

    /// Installs and builds what its tests need.
    fn install(&self, interrupt: &Interrupt) -> Result<()> {
        let mut command = self.command("install");
        if !follow(&mut command, interrupt, INSTALL_WITHIN, |_, it| eprintln!("{it}"))?.success() {
            return Err(format!("`{} install` failed", self.path).into());
        }
        Ok(())
    }
}

/// Installs and builds what the jobs' scripts need, one script at a time, because they share files.
/// Removes the jobs of a script whose installation fails, and returns the reasons.
pub fn install_libraries(jobs: &mut Vec<Job>, interrupt: &Interrupt) -> Result<Vec<String>> {
    let mut left_out = Vec::new();
    for script in &SCRIPTS {
        let is_its = |job: &Job| job.suite == script.path;
        if jobs.iter().any(is_its)
            && let Err(why) = script.install(interrupt)
        {
            interrupt.check()?;
            left_out.push(format!("{}: {why}", script.path));
            jobs.retain(|job| !is_its(job));
        }
    }
    Ok(left_out)
}

/// The counts in a line of the summary of pytest or `node --test`, in the words of Rust's.
pub fn counts(line: &str) -> Option<String> {
    if let Some(count) = line.strip_prefix("# ").or_else(|| line.strip_prefix("ℹ ")) {
        let (word, number) = count.split_once(' ')?;
        let word = match word {
            "pass" => "passed",
            "fail" | "cancelled" => "failed",
            "skipped" => "ignored",
            _ => return None,
        };
        return Some(format!("{} {word}", number.parse::<u64>().ok()?));
    }
    let (counts, time) = line.trim_matches(['=', ' ']).split_once(" in ")?;
    let begins_with_digit = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
    let is_summary = begins_with_digit(counts) && begins_with_digit(time);
    is_summary.then(|| counts.replace(',', ";").replace("skipped", "ignored"))
}

#[cfg(test)]
mod tests {
    use super::counts;

    #[test]
    fn summaries_of_other_runners_are_read() {
        let pytest = "== 1 failed, 7 passed, 2 skipped in 3.20s ==";
        assert_eq!(counts(pytest).unwrap(), "1 failed; 7 passed; 2 ignored");
        assert_eq!(counts("# pass 4").unwrap(), "4 passed");
        assert_eq!(counts("ℹ cancelled 1").unwrap(), "1 failed");
        assert_eq!(counts("# pass the salt"), None);
        assert_eq!(counts("test result: ok. 4 passed; finished in 0.10s"), None);
    }
}
