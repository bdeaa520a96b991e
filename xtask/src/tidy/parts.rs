//! The layers of the node and the parts of its coordinator: each imports only those below it. Few
//! files test the role.

use super::paths::{Named, named};
use crate::repo::File;

const NODE: &str = "crates/node/src/";

/// The modules beside `lib.rs`, from the bottom up. Twelve is the limit: a new module goes into one
/// of these. The re-exports of `lib.rs` are above all of them.
const LAYERS: [&str; 12] = [
    "config",
    "problem",
    "platform",
    "keys",
    "locks",
    "events",
    "template",
    "coordinator",
    "sagas",
    "choreography",
    "operations",
    "lifecycle",
];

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
const KNOW_THE_ROLE: [&str; 13] = [
    "coordinator/api/workers.rs",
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
        if path != "lib.rs" && !LAYERS.contains(&module[0]) {
            let cure = "move it into one of the folders that ARCHITECTURE.md shows";
            findings.push(format!("{}: the node has no layer `{}`; {cure}", file.path, module[0]));
        }
        if module.contains(&"tests") {
            continue;
        }
        for Named { path, line, .. } in named(&file.text, &module) {
            if let Some(own) = lower_module(&module, &path) {
                findings.push(format!(
                    "{}:{line}: `{}` is above `{own}`",
                    file.path,
                    path.join("::")
                ));
            }
        }
    }
}

/// The layer or part of `module`, if it is below that of the path `used`.
fn lower_module<'a>(module: &[&'a str], used: &[&str]) -> Option<&'a str> {
    let (order, own, used): (&[&str], _, _) = match (module, used) {
        (["coordinator", own, ..], ["coordinator", used, ..]) => (&PARTS, own, used),
        ([own, ..], [used, ..]) => (&LAYERS, own, used),
        _ => return None,
    };
    let level = |name: &str| order.iter().position(|it| *it == name).unwrap_or(order.len());
    (level(used) > level(own)).then_some(own)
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
    fn a_layer_imports_neither_a_higher_one_nor_a_re_export() {
        let counts = "sagas/counts.rs";
        assert_eq!(findings(counts, "use crate::{coordinator::A, platform::scope::B};"), [""; 0]);
        for text in ["use crate::operations::A;", "use crate::scope::B;", "use crate::Node;"] {
            assert_eq!(findings(counts, text).len(), 1, "{text}");
        }
        assert_eq!(findings("coordinator/api.rs", "use crate::sagas::A;").len(), 1);
        assert_eq!(findings("lib.rs", "pub use self::lifecycle::node::Node;"), [""; 0]);
    }

    #[test]
    fn the_node_has_no_other_modules_than_its_layers() {
        for path in ["backoff.rs", "flows/runs.rs", "tests.rs"] {
            assert_eq!(findings(path, "").len(), 1, "{path}");
        }
    }

    #[test]
    fn only_the_listed_files_test_the_role() {
        let text = "fn f() { ownership.members().is_some() }";
        assert_eq!(findings("coordinator/role.rs", text), [""; 0]);
        assert_eq!(findings("sagas.rs", text).len(), 1);
    }
}
