//! `docs/reference/lint.md` has exactly the codes that are in the sources of the two linters.

use std::collections::BTreeSet;

use super::{names, read, sources};

/// Texts in these sources that look like codes, but are neither codes nor fields of the API.
const OTHERS: [&str; 6] = ["ce_", "exists_one", "half_down", "half_even", "half_up", "max_retries"];

/// The codes in the tables under a heading.
fn listed(heading: &str) -> BTreeSet<String> {
    let page = read("docs/reference/lint.md");
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).unwrap();
    let rows = rest.split("\n## ").next().unwrap().lines();
    rows.filter_map(|row| Some(row.strip_prefix("| `")?.split_once('`')?.0.into())).collect()
}

/// The literals that are given to `error` or `warning`, and all others of several words.
fn codes(files: &[(String, String)]) -> BTreeSet<String> {
    let (api, mut codes) = (read("docs/openapi.json"), BTreeSet::new());
    for (before, name, _) in files.iter().flat_map(|(_, code)| names(code)) {
        let calls = ["error(", "warning(", "refusal(", "Fault::new("];
        let is_given = calls.iter().any(|call| before.trim_end().ends_with(call));
        let is_other = || OTHERS.contains(&name) || api.contains(&format!("\"{name}\""));
        if is_given || name.contains('_') && !is_other() {
            codes.insert(name.into());
        }
    }
    codes
}

fn assert_same(listed: &BTreeSet<String>, codes: &BTreeSet<String>) {
    let (missing, gone) = (codes - listed, listed - codes);
    assert!(missing.is_empty(), "docs/reference/lint.md does not explain {missing:?}");
    assert!(gone.is_empty(), "docs/reference/lint.md has {gone:?}, but the code has not");
}

#[test]
fn the_page_has_the_findings_of_sagas() {
    let is_lint = |(path, _): &(String, String)| path.starts_with("crates/saga/src/lint");
    let (warnings, errors): (Vec<_>, Vec<_>) =
        sources("crates/saga/src").into_iter().partition(is_lint);
    assert_same(
        &(&listed("Saga warnings") | &listed("Errors of a new version")),
        &codes(&warnings),
    );
    let mut errors = codes(&errors);
    // The command line adds the first, and a `match` chooses the others.
    errors.extend(["unreadable", "cycle", "unreachable"].map(String::from));
    assert_same(&listed("Saga errors"), &errors);
}

#[test]
fn the_page_has_the_findings_of_flows() {
    let mut codes =
        codes(&["crates/flow/src/lint", "crates/flow/src/lint.rs"].map(sources).concat());
    // The command line and the node add them.
    codes.extend(["unreadable", "no_such_saga"].map(String::from));
    assert_same(&(&listed("Flow errors") | &listed("Flow warnings")), &codes);
}
