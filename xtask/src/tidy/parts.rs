//! The parts of the coordinator: each imports only those below it. Few files of the node test its
//! role.

use super::paths::{Named, named};
use crate::repo::File;

const COORDINATOR: &str = "node-coordinator/src/";

/// From the bottom up. Everything else in the coordinator is a handle, and above all of them.
const PARTS: [&str; 11] = [
    "model",
    "role",
    "telemetry",
    "runs",
    "resources",
    "leases",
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
const KNOW_THE_ROLE: [&str; 14] = [
    "node-coordinator/src/api/workers.rs",
    "node-coordinator/src/isolation/run_queues/across.rs",
    "node-coordinator/src/lifecycle/roles.rs",
    "node-coordinator/src/recovery/ended.rs",
    "node-coordinator/src/recovery/inquiries.rs",
    "node-coordinator/src/recovery/roles.rs",
    "node-coordinator/src/resources/resource/claim.rs",
    "node-coordinator/src/resources/resource/limits.rs",
    "node-coordinator/src/role.rs",
    "node-base/src/platform/partition_host.rs",
    "node/src/operations/overview/shares.rs",
    "node-base/src/platform/cluster/ownership/store.rs",
    "node/src/sagas/copies.rs",
    "node/src/lifecycle/share.rs",
];

pub fn check(files: &[File], findings: &mut Vec<String>) {
    for file in files {
        let Some(path) = file.path.strip_prefix("crates/") else { continue };
        if !path.starts_with("node") || !path.contains("/src/") {
            continue;
        }
        // A share's own list of the other nodes says nothing new.
        let text = file.text.replace("self.members()", "");
        if ROLE_TESTS.iter().any(|test| text.contains(test)) && !KNOW_THE_ROLE.contains(&path) {
            findings.push(format!("{}: it tests the node's role; let `Role` route", file.path));
        }
        if let Some(path) = path.strip_prefix(COORDINATOR) {
            check_imports(file, path, findings);
        }
    }
}

/// Reports each import from a higher part. `path` is relative to the coordinator's sources.
fn check_imports(file: &File, path: &str, findings: &mut Vec<String>) {
    let module: Vec<_> = path.trim_end_matches(".rs").split('/').collect();
    if module.contains(&"tests") {
        return;
    }
    let level = |name: &str| PARTS.iter().position(|part| *part == name).unwrap_or(PARTS.len());
    let own = module[0];
    for Named { path: used, line, .. } in named(&file.text, &module) {
        if used.first().is_some_and(|part| level(part) > level(own)) {
            findings.push(format!("{}:{line}: `{}` is above `{own}`", file.path, used.join("::")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(path: &str, text: &str) -> Vec<String> {
        let file = File { path: format!("crates/{path}"), text: text.into() };
        let mut findings = Vec::new();
        check(&[file], &mut findings);
        findings
    }

    #[test]
    fn a_part_imports_neither_a_higher_one_nor_a_handle() {
        let runs = "node-coordinator/src/runs/table.rs";
        assert_eq!(findings(runs, "use crate::{model::A, runs::B};"), [""; 0]);
        for text in ["use crate::api::A;", "fn f(_: super::super::Coordinator) {}"] {
            assert_eq!(findings(runs, text).len(), 1, "{text}");
        }
        let handle = "node-coordinator/src/transactions.rs";
        assert_eq!(findings(handle, "use super::api::A;"), [""; 0]);
    }

    #[test]
    fn only_the_listed_files_test_the_role() {
        let text = "fn f() { ownership.members().is_some() }";
        assert_eq!(findings("node-coordinator/src/role.rs", text), [""; 0]);
        assert_eq!(findings("node/src/sagas.rs", text).len(), 1);
    }
}
