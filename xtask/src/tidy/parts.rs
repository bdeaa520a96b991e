//! The parts of the coordinator: each imports only those below it, and few files test the role.

use super::paths::{Named, named};
use crate::repo::File;

const NODE: &str = "crates/node/src/";

/// From the bottom up. Everything else in the coordinator is a handle, and above all of them.
const PARTS: [&str; 10] = [
    "model",
    "role",
    "telemetry",
    "runs",
    "resources",
    "isolation",
    "execution",
    "recovery",
    "api",
    "lifecycle",
];

/// What code calls to learn whether the node is alone, an owner or a share.
const ROLE_TESTS: [&str; 3] = ["ClusterRole::", ".members()", ".spread.share()"];

/// The files that may do that. Others let `Role` route for them, or get their implementation from
/// `lifecycle/roles.rs`.
const KNOW_THE_ROLE: [&str; 12] = [
    "coordinator/lifecycle/roles.rs",
    "coordinator/recovery/ended.rs",
    "coordinator/recovery/inquiries.rs",
    "coordinator/recovery/roles.rs",
    "coordinator/resources/resource/claim.rs",
    "coordinator/resources/resource/limits.rs",
    "coordinator/role.rs",
    "platform/partition_host.rs",
    "operations/overview/shares.rs",
    "platform/cluster/ownership/store.rs",
    "sagas/copies.rs",
    "lifecycle/share.rs",
];

pub fn check(files: &[File], findings: &mut Vec<String>) {
    for file in files {
        let Some(path) = file.path.strip_prefix(NODE) else { continue };
        // A share's own list of the other nodes says nothing new.
        let text = file.text.replace("self.members()", "");
        if ROLE_TESTS.iter().any(|test| text.contains(test)) && !KNOW_THE_ROLE.contains(&path) {
            findings.push(format!("{}: it tests the node's role; let `Role` route", file.path));
        }
        let module: Vec<_> = path.trim_end_matches(".rs").split('/').collect();
        let Some(own) = level(&module).filter(|_| !module.contains(&"tests")) else { continue };
        for Named { path, line, .. } in named(&file.text, &module) {
            if level(&path).is_some_and(|used| used > own) {
                let (part, used) = (module[1], path.join("::"));
                findings.push(format!("{}:{line}: `{used}` is above `{part}`", file.path));
            }
        }
    }
}

/// How high a path is within the coordinator; `None` outside of it.
fn level(path: &[&str]) -> Option<usize> {
    let ["coordinator", name, ..] = path else { return None };
    Some(PARTS.iter().position(|part| part == name).unwrap_or(PARTS.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(path: &str, text: &str) -> Vec<String> {
        let (file, mut findings) =
            (File { path: format!("{NODE}{path}"), text: text.into() }, vec![]);
        check(&[file], &mut findings);
        findings
    }

    #[test]
    fn a_part_imports_neither_a_higher_one_nor_a_handle() {
        let runs = "coordinator/runs/table.rs";
        assert_eq!(findings(runs, "use crate::coordinator::{model::A, runs::B};"), [""; 0]);
        for text in ["use crate::coordinator::api::A;", "fn f(_: super::super::Coordinator) {}"] {
            assert_eq!(findings(runs, text).len(), 1, "{text}");
        }
        assert_eq!(findings("coordinator/transactions.rs", "use super::api::A;"), [""; 0]);
    }

    #[test]
    fn only_the_listed_files_test_the_role() {
        let text = "fn f() { ownership.members().is_some() }";
        assert_eq!(findings("coordinator/role.rs", text), [""; 0]);
        assert_eq!(findings("flows.rs", text).len(), 1);
    }
}
