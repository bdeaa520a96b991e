//! Finds the Rust suites, builds the chosen ones, and lists their tests.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use serde_json::Value;

use super::identifiers::Identifiers;
use crate::{
    Result,
    process::{Interrupt, Stream, follow, output},
    repo,
};

/// The longest time to build everything from the beginning.
const BUILD_WITHIN: Duration = Duration::from_secs(2 * 60 * 60);
/// What is tested: the whole workspace, with the points at which kill tests stop a process.
pub const WORKSPACE: [&str; 3] = ["--workspace", "--features", "handfast-cli/kill-points"];
/// Selects the same features as [`WORKSPACE`], but no library. With the whole workspace, `--lib`
/// would build the unit tests of every crate.
pub const SAME_FEATURES: [&str; 3] = ["--package=handfast-cli", WORKSPACE[1], WORKSPACE[2]];

/// A suite as its manifest declares it, before it is built.
pub struct TestTarget {
    /// Such as `server-tests`, or `crates/node unit tests`.
    pub suite: String,
    pub identifiers: Identifiers,
    /// Its root file.
    source: PathBuf,
    /// The directory of its package.
    directory: PathBuf,
    is_library: bool,
    /// The argument of cargo that selects it.
    selector: String,
}

/// A test binary.
pub struct Suite {
    /// As [`TestTarget::suite`].
    pub name: String,
    pub executable: PathBuf,
    /// The directory of its package.
    pub directory: PathBuf,
    /// The paths of its tests.
    pub tests: Vec<String>,
}

/// All test targets of the workspace, in the order of their names.
pub fn targets() -> Result<Vec<TestTarget>> {
    let mut targets = Vec::new();
    for package in repo::metadata()?["packages"].as_array().into_iter().flatten() {
        let declared = package["targets"].as_array().into_iter().flatten();
        for target in declared.filter(|target| target["test"] == true) {
            targets.push(test_target(package, target)?);
        }
    }
    targets.sort_by(|one, other| one.suite.cmp(&other.suite));
    Ok(targets)
}

fn test_target(package: &Value, target: &Value) -> Result<TestTarget> {
    let text = |value: &Value| value.as_str().map(String::from).ok_or("cargo has left out a field");
    let mut directory = PathBuf::from(text(&package["manifest_path"])?);
    directory.pop();
    let source = PathBuf::from(text(&target["src_path"])?);
    let kind = text(&target["kind"][0])?;
    let name = text(&target["name"])?;
    let is_library = kind == "lib";
    let selector = match is_library {
        true => format!("--package={}", text(&package["name"])?),
        false => format!("--{kind}={name}"),
    };
    let suite = match kind.as_str() {
        "test" => name,
        _ => format!("{} unit tests", directory.strip_prefix(repo::root())?.display()),
    };
    let identifiers = Identifiers::read(&source.with_file_name(""))?;
    Ok(TestTarget { suite, identifiers, source, directory, is_library, selector })
}

/// Builds these suites.
pub fn build(targets: &[TestTarget], interrupt: &Interrupt) -> Result<Vec<Suite>> {
    let mut artifacts = Vec::new();
    for (is_library, packages) in [(false, WORKSPACE), (true, SAME_FEATURES)] {
        let chosen = targets.iter().filter(|target| target.is_library == is_library);
        let selectors: Vec<_> = chosen.map(|target| &target.selector).collect();
        if !selectors.is_empty() {
            let mut command = repo::cargo();
            command.args(["test", "--no-run"]).args(packages).args(selectors);
            artifacts.extend(compile(command.args(is_library.then_some("--lib")), interrupt)?);
        }
    }
    targets.iter().map(|target| list_tests(target, &artifacts)).collect()
}

/// Builds programs of the workspace as the tests' build does.
pub fn build_programs(names: &BTreeSet<&str>, interrupt: &Interrupt) -> Result<()> {
    if !names.is_empty() {
        let mut command = repo::cargo();
        // `--examples` keeps the features of dependencies as the tests have them.
        command.args(["build", "--profile=test", "--examples"]).args(WORKSPACE);
        compile(command.args(names.iter().map(|name| format!("--bin={name}"))), interrupt)?;
    }
    Ok(())
}

/// Runs cargo, shows its progress, and returns its messages.
fn compile(cargo: &mut Command, interrupt: &Interrupt) -> Result<Vec<Value>> {
    let mut messages = Vec::new();
    cargo.arg("--message-format=json-render-diagnostics");
    let status = follow(cargo, interrupt, BUILD_WITHIN, |stream, line| match stream {
        Stream::Err => eprintln!("{line}"),
        Stream::Out => messages.extend(serde_json::from_str::<Value>(line)),
    })?;
    if status.success() { Ok(messages) } else { Err("the tests do not build".into()) }
}

fn list_tests(target: &TestTarget, artifacts: &[Value]) -> Result<Suite> {
    let name = target.suite.clone();
    let is_its_binary = |artifact: &&Value| {
        let source = artifact["target"]["src_path"].as_str().map(Path::new);
        artifact["profile"]["test"] == true && source == Some(&target.source)
    };
    let executable = artifacts.iter().find(is_its_binary).and_then(|it| it["executable"].as_str());
    let executable = PathBuf::from(executable.ok_or(format!("cargo has not built `{name}`"))?);
    let listed = output(Command::new(&executable).arg("--list"))?;
    let tests = listed.lines().filter_map(|line| line.strip_suffix(": test"));
    let tests: Vec<String> = tests.map(Into::into).collect();
    if let Some(test) = tests.iter().find(|test| !target.identifiers.may_form(test)) {
        let cure = "see xtask/src/test/identifiers.rs";
        return Err(format!("--filter would not find `{test}` in `{name}`; {cure}").into());
    }
    Ok(Suite { name, executable, directory: target.directory.clone(), tests })
}
