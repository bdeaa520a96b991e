//! Builds the test binaries, and lists their tests.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use serde_json::Value;

use crate::{
    Result,
    process::{Interrupt, Stream, follow, output},
    repo,
};

/// The longest time to build everything from the beginning.
const BUILD_WITHIN: Duration = Duration::from_secs(60 * 60);
/// What is tested: the whole workspace, with the points at which kill tests stop a process.
pub const WORKSPACE: [&str; 3] = ["--workspace", "--features", "handfast-cli/kill-points"];

/// A test binary.
pub struct Suite {
    /// Such as `server-tests`, or `node unit tests`.
    pub name: String,
    pub executable: PathBuf,
    /// The directory of its package.
    pub directory: PathBuf,
    /// The paths of its tests.
    pub tests: Vec<String>,
}

/// Builds all test binaries, and returns them in the order of their names.
pub fn build(interrupt: &Interrupt) -> Result<Vec<Suite>> {
    let mut suites: Vec<Suite> = Vec::new();
    let mut command = repo::cargo();
    command.args(["test", "--no-run", "--message-format=json-render-diagnostics"]).args(WORKSPACE);
    let status = follow(&mut command, interrupt, BUILD_WITHIN, |stream, line| match stream {
        Stream::Err => eprintln!("{line}"),
        Stream::Out => suites.extend(serde_json::from_str(line).ok().as_ref().and_then(suite)),
    })?;
    if !status.success() {
        return Err("the tests do not build".into());
    }
    for suite in &mut suites {
        let listed = output(Command::new(&suite.executable).arg("--list"))?;
        suite
            .tests
            .extend(listed.lines().filter_map(|it| it.strip_suffix(": test")).map(Into::into));
    }
    suites.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(suites)
}

/// The suite in a message from cargo, if the message is about one.
fn suite(message: &Value) -> Option<Suite> {
    let executable = message["executable"].as_str()?.into();
    if message["profile"]["test"] != true {
        return None;
    }
    let directory = Path::new(message["manifest_path"].as_str()?).parent()?.to_path_buf();
    let name = match message["target"]["kind"][0].as_str()? {
        "test" => message["target"]["name"].as_str()?.into(),
        _ => format!("{} unit tests", directory.strip_prefix(repo::root()).ok()?.display()),
    };
    Some(Suite { name, executable, directory, tests: Vec::new() })
}
