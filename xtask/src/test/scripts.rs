//! The suites in other languages than Rust. Each is a script that installs its libraries.

use std::process::Command;

use crate::{
    Result,
    install::{find_in_path, install},
    prepare::BROWSER,
    repo,
};

/// Each script, and the programs that it needs.
const SCRIPTS: [(&str, &[&str]); 6] = [
    ("sdks/python/check", &["python3"]),
    ("examples/shop/python/start", &["python3"]),
    ("sdks/typescript/check", &["npm"]),
    ("examples/shop/typescript/start", &["npm"]),
    ("sdks/conformance/check", &["python3", "npm"]),
    ("web/check", &["npm", "chromium"]),
];

/// The two longest. They run at the same time: they share no files, and each leaves a core idle.
pub const TOGETHER: [&str; 2] = ["sdks/conformance/check", "web/check"];

/// The command of each suite by its name, or the program that is missing for it.
pub fn all() -> Result<Vec<(&'static str, std::result::Result<Command, &'static str>)>> {
    if std::env::var_os("CI").is_some() {
        install(&[BROWSER])?;
    }
    let binary = repo::target_directory()?.join("debug/handfast");
    let one = |(script, needs): (&'static str, &[&'static str])| {
        let mut command = Command::new(repo::root().join(script));
        command.arg("test").env("HANDFAST_BINARY", &binary);
        let missing = needs.iter().copied().find(|program| find_in_path(program).is_none());
        (script, missing.map_or(Ok(command), Err))
    };
    Ok(SCRIPTS.map(one).into())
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
