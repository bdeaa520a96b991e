//! The repository: its directory, its files and its dependencies.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::{Result, process};

/// The root of the workspace.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().expect("xtask lies in the workspace").to_path_buf()
}

/// The cargo that runs this program, at the root of the workspace.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root());
    // `cargo run` has set these variables for this program's own package. Build scripts of
    // dependencies read them, and would run again, with everything that is built on them.
    let is_ours =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_ours(&name.to_string_lossy())) {
        command.env_remove(name);
    }
    command
}

/// What cargo knows about the workspace's own packages.
pub fn metadata() -> Result<Value> {
    let metadata = process::output(cargo().args(["metadata", "--no-deps", "--format-version=1"]))?;
    Ok(serde_json::from_str(&metadata)?)
}

/// Cargo's target directory.
pub fn target_directory() -> Result<PathBuf> {
    let metadata = metadata()?;
    let directory = metadata["target_directory"].as_str();
    Ok(directory.ok_or("cargo names no target directory")?.into())
}

/// A file of the repository.
pub struct File {
    /// Its path from the root.
    pub path: String,
    /// Its content, if it is text.
    pub text: String,
}

impl File {
    /// Whether it has this extension.
    pub fn is(&self, extension: &str) -> bool {
        Path::new(&self.path).extension().is_some_and(|found| found == extension)
    }

    /// Its lines, numbered from 1.
    pub fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text.lines().enumerate().map(|(index, line)| (index + 1, line))
    }
}

/// Every file that is tracked, or is new and not ignored.
pub fn files() -> Result<Vec<File>> {
    let root = root();
    let list = process::output(Command::new("git").current_dir(&root).args([
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ]))?;
    let paths: BTreeSet<&str> = list.split('\0').filter(|path| !path.is_empty()).collect();
    // A tracked file that was just deleted is skipped.
    let read = |path: &str| {
        let bytes = fs::read(root.join(path)).ok()?;
        Some(File { path: path.into(), text: String::from_utf8_lossy(&bytes).into_owned() })
    };
    Ok(paths.into_iter().filter_map(read).collect())
}

/// The packages with which `package` of the workspace is built on this machine, up to `depth` steps
/// away, with all its features. What only its tests need is left out.
pub fn built_with(package: &str, depth: u32) -> Result<BTreeSet<String>> {
    let options = ["--all-features", "--edges=no-dev", "--depth", &depth.to_string()];
    let names = package_tree(package, &options)?.into_iter().map(|(name, _)| name);
    Ok(names.filter(|name| name != package).collect())
}

/// The name and version of each package that `cargo tree` lists with these options, once.
pub fn package_tree(package: &str, options: &[&str]) -> Result<BTreeSet<(String, String)>> {
    let mut tree = cargo();
    // If features are unified over the workspace, cargo lists the packages of all members.
    tree.env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION");
    tree.args(["tree", "--prefix=none", "--color=never", "--package", package]);
    let tree = process::output(tree.args(options))?;
    // Each line is `name vVERSION …`.
    let lines = tree.lines().map(|line| line.split(' ').map(String::from));
    Ok(lines.filter_map(|mut words| words.next().zip(words.next())).collect())
}
