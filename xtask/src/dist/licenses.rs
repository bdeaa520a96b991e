//! The notices that must go with other people's code in the binary.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs,
    path::Path,
};

use serde_json::Value;

use super::tree::files_in;
use crate::{Result, process::output, repo};

const HEADING: &str = "\
Handfast contains Rust's standard library (MIT OR Apache-2.0), SQLite (public domain), Preact (MIT)
and these crates. The notices that they come with follow the list.\n\n";

/// Every crate of the default build with its licence, and then each different notice once.
pub fn of_dependencies() -> Result<String> {
    let linked = linked()?;
    let arguments = ["metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"];
    let metadata: Value = serde_json::from_str(&output(repo::cargo().args(arguments))?)?;
    let preact = fs::read_to_string(repo::root().join("deploy/packages/LICENSE-preact"))?;
    let mut notices = BTreeMap::from([(preact, BTreeSet::from(["Preact".to_owned()]))]);
    let mut text = HEADING.to_owned();
    for package in metadata["packages"].as_array().ok_or("cargo lists no packages")? {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        let name = format!("{} v{}", field("name"), field("version"));
        // Our own crates have no source.
        if field("source").is_empty() || !linked.contains(&name) {
            continue;
        }
        writeln!(text, "{name}: {}", field("license"))?;
        let home = Path::new(field("manifest_path")).parent().ok_or("a crate has no directory")?;
        for file in files_in(home)?.iter().filter(|file| is_notice(file)) {
            let notice = String::from_utf8_lossy(&fs::read(home.join(file))?).into_owned();
            notices.entry(notice).or_default().insert(name.clone());
        }
    }
    for (notice, names) in notices {
        let names = Vec::from_iter(names).join("\n");
        writeln!(text, "\n{}\n{names}\n\n{}", "=".repeat(80), notice.trim_end())?;
    }
    Ok(text)
}

/// The crates in the binary, each as `name vVERSION`.
fn linked() -> Result<BTreeSet<String>> {
    let tree = repo::package_tree("handfast-cli", &["--locked", "--edges=normal,no-proc-macro"])?;
    Ok(tree.into_iter().map(|(name, version)| format!("{name} {version}")).collect())
}

/// Notices in deeper directories count too: they belong to bundled C code.
fn is_notice(path: &str) -> bool {
    let path = path.to_lowercase();
    let begins = |part: &str| {
        let words = ["license", "licence", "unlicense", "copying", "copyright", "notice"];
        words.iter().any(|word| part.starts_with(word))
    };
    !path.ends_with(".rs") && path.split('/').any(begins)
}
