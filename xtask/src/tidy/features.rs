//! A build of some suites must have the features of the whole workspace. Otherwise cargo would
//! compile the node and its dependencies a second time.

use std::collections::BTreeSet;

use crate::{
    Result,
    process::output,
    repo,
    test::suites::{SAME_FEATURES, WORKSPACE},
};

/// Reports each crate whose features differ between the two builds.
pub fn check(findings: &mut Vec<String>) -> Result<()> {
    for line in crates(SAME_FEATURES)?.difference(&crates(WORKSPACE)?) {
        findings.push(format!(
            "crates/cli/Cargo.toml:1: the workspace enables more features than `{line}`; \
             add them under `dev-dependencies`"
        ));
    }
    Ok(())
}

/// Each crate of a build, with its features.
fn crates(packages: [&str; 3]) -> Result<BTreeSet<String>> {
    let mut tree = repo::cargo();
    tree.args(["tree", "--prefix=none", "--color=never", "--format={p} {f}"]).args(packages);
    Ok(output(&mut tree)?.lines().map(|line| line.trim_end_matches(" (*)").into()).collect())
}
