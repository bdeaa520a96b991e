//! Dependencies that are not allowed between crates.

use std::collections::BTreeSet;

use crate::{
    Result,
    repo::{File, built_with},
};

/// A crate, and the packages that it must not be built with, directly or indirectly.
const WALLS: [(&str, &[&str]); 14] = [
    ("handfast-backup", &["tokio", "handfast-participants", "handfast-server"]),
    ("handfast-brokers", &["handfast-core", "handfast-log", "handfast-participants"]),
    ("handfast-events", &["tokio", "handfast-participants", "handfast-server"]),
    ("handfast-flow", &["handfast-client", "handfast-log", "handfast-participants"]),
    ("handfast-log", &["tokio", "handfast-participants", "handfast-server"]),
    ("handfast-runtime", &["tokio", "handfast-participants", "handfast-server"]),
    ("handfast-storage", &["tokio", "handfast-participants", "handfast-server"]),
    ("handfast-node", &["axum", "handfast-client", "handfast-server", "handfast-sim"]),
    ("handfast-client", &["handfast-core", "handfast-log", "handfast-server"]),
    ("handfast-participants", &["handfast-log", "handfast-server"]),
    (
        "handfast-saga",
        &[
            "handfast-client",
            "handfast-core",
            "handfast-log",
            "handfast-participants",
            "handfast-server",
        ],
    ),
    (
        "handfast-schema",
        &["tokio", "handfast-client", "handfast-core", "handfast-log", "handfast-server"],
    ),
    ("handfast-server", &["handfast-sim"]),
    ("handfast-sim", &["tokio", "handfast-participants", "handfast-server"]),
];

/// Checks what crates are built with.
pub fn check_walls(findings: &mut Vec<String>) -> Result<()> {
    let core = "handfast-core";
    for name in built_with(core, 1)?.iter().filter(|name| *name != "serde") {
        findings.push(format!("{}:1: depends on `{name}`, but may on serde only", manifest(core)));
    }
    let wire = "handfast-wire";
    for name in built_with(wire, u32::MAX)?.iter().filter(|name| name.starts_with("handfast-")) {
        findings.push(format!("{}:1: must not be built with `{name}`", manifest(wire)));
    }
    for (name, forbidden) in WALLS {
        findings.extend(breaches(name, &built_with(name, u32::MAX)?, forbidden));
    }
    Ok(())
}

fn breaches<'a>(
    name: &'a str,
    packages: &'a BTreeSet<String>,
    forbidden: &'a [&str],
) -> impl Iterator<Item = String> {
    let there = forbidden.iter().filter(|other| packages.contains(**other));
    there.map(move |other| format!("{}:1: must not be built with `{other}`", manifest(name)))
}

fn manifest(name: &str) -> String {
    format!("crates/{}/Cargo.toml", name.trim_start_matches("handfast-"))
}

/// Checks that every crate uses the workspace's lints.
pub fn check_lints(files: &[File], findings: &mut Vec<String>) {
    for file in files.iter().filter(|file| file.path.ends_with("/Cargo.toml")) {
        if !file.text.contains("[lints]\nworkspace = true\n") {
            findings.push(format!("{}:1: does not take the workspace's lints", file.path));
        }
    }
}

/// Checks that no unit test stands in a crate that is not compiled for unit tests, to save time.
pub fn check_unit_tests(files: &[File], findings: &mut Vec<String>) {
    for manifest in files.iter().filter(|file| has_no_unit_tests(&file.text)) {
        let Some(directory) = manifest.path.strip_suffix("Cargo.toml") else { continue };
        let sources = format!("{directory}src/");
        let has_library = files.iter().any(|file| file.path == format!("{sources}lib.rs"));
        if has_library && !manifest.text.contains("\n[lib]") {
            continue;
        }
        let has_test =
            |file: &&File| ["#[test]", "#[tokio::test"].iter().any(|it| file.text.contains(it));
        for file in files.iter().filter(|file| file.path.starts_with(&sources)).filter(has_test) {
            let cure = format!("remove `test = false` from {}", manifest.path);
            findings.push(format!("{}:1: its tests never run; {cure}", file.path));
        }
    }
}

/// Whether a manifest names libraries or programs, and all of them have `test = false`.
fn has_no_unit_tests(manifest: &str) -> bool {
    let is_target = |table: &&str| table.starts_with("lib]") || table.starts_with("[bin]]");
    let mut targets = manifest.split("\n[").filter(is_target).peekable();
    targets.peek().is_some() && targets.all(|table| table.contains("\ntest = false"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_test_that_is_never_compiled_is_found() {
        let findings = |manifest: &str| {
            let file = |path: &str, text: &str| File { path: path.into(), text: text.into() };
            let files = [file("a/Cargo.toml", manifest), file("a/src/lib.rs", "#[test]")];
            let mut findings = Vec::new();
            check_unit_tests(&files, &mut findings);
            findings.len()
        };
        assert_eq!(findings("\n[lib]\ntest = false\n"), 1);
        assert_eq!(findings("\n[lib]\ndoctest = false\n\n[[bin]]\ntest = false\n"), 0);
        assert_eq!(findings("\n[[bin]]\ntest = false\n"), 0);
    }

    #[test]
    fn walls_hold_against_indirect_dependencies_too() {
        let (near, all) = (built_with("xtask", 1).unwrap(), built_with("xtask", 9).unwrap());
        assert!(!near.contains("libc") && all.contains("libc"), "{all:?}");
        let found: Vec<_> = breaches("handfast-log", &all, &["tokio", "libc"]).collect();
        assert_eq!(found, ["crates/log/Cargo.toml:1: must not be built with `libc`"]);
    }

    #[test]
    fn every_crate_takes_the_lints() {
        let file = |path: &str, text: &str| File { path: path.into(), text: text.into() };
        let files = [
            file("crates/a/Cargo.toml", "[lints]\nworkspace = true\n"),
            file("crates/b/Cargo.toml", "[package]\n"),
        ];
        let mut findings = Vec::new();
        check_lints(&files, &mut findings);
        assert_eq!(findings, ["crates/b/Cargo.toml:1: does not take the workspace's lints"]);
    }
}
