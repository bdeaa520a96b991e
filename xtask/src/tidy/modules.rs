//! Import cycles between modules.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::{Named, named};
use crate::repo::File;

/// Modules that must not import each other in a circle.
struct Siblings {
    /// The sources of their crate.
    sources: &'static str,
    /// The module that holds them.
    parent: &'static [&'static str],
    /// Their names; all modules of the parent if there are none.
    only: &'static [&'static str],
}

const SIBLINGS: [Siblings; 10] = [
    Siblings { sources: "crates/node-base/src/", parent: &[], only: &[] },
    Siblings { sources: "crates/node-base/src/", parent: &["platform"], only: &[] },
    Siblings { sources: "crates/node-base/src/", parent: &["platform", "cluster"], only: &[] },
    Siblings { sources: "crates/node-features/src/", parent: &[], only: &[] },
    Siblings {
        sources: "crates/node-features/src/",
        parent: &["events"],
        only: &["groups", "projections", "schemas", "snapshots", "subjects"],
    },
    Siblings { sources: "crates/node/src/", parent: &[], only: &[] },
    Siblings { sources: "crates/node/src/", parent: &["choreography"], only: &[] },
    Siblings { sources: "crates/node/src/", parent: &["operations"], only: &[] },
    Siblings { sources: "crates/node/src/", parent: &["lifecycle"], only: &[] },
    Siblings { sources: "crates/server/src/", parent: &[], only: &[] },
];

/// For each module, those that it imports, with the first place where it does.
type Imports = BTreeMap<String, BTreeMap<String, String>>;

/// Reports the shortest cycles that have no module in common.
pub fn check(files: &[File], findings: &mut Vec<String>) {
    for siblings in &SIBLINGS {
        let imports = siblings.imports(files);
        let mut told = BTreeSet::new();
        let mut cycles: Vec<_> = imports.keys().filter_map(|one| cycle(&imports, one)).collect();
        cycles.sort_by_key(Vec::len);
        for cycle in cycles {
            // One wrong import makes many cycles, and the shortest shows it best.
            if cycle.iter().any(|module| told.contains(module)) {
                continue;
            }
            told.extend(cycle.iter().copied());
            let steps = cycle.windows(2).map(|step| (step[1], &imports[step[0]][step[1]]));
            let steps: Vec<_> = steps.map(|(to, place)| format!("`{to}` ({place})")).collect();
            let (first, place) = (cycle[0], &imports[cycle[0]][cycle[1]]);
            let steps = steps.join(", which imports ");
            findings.push(format!("{place}: a cycle: `{first}` imports {steps}"));
        }
    }
}

impl Siblings {
    fn imports(&self, files: &[File]) -> Imports {
        let sources = files.iter().filter_map(|file| Some((file, self.module_of(file)?)));
        let sources: Vec<_> = sources.collect();
        let modules: BTreeSet<_> = sources.iter().filter_map(|(_, at)| self.child(at)).collect();
        let is_one = |name: &&str| {
            modules.contains(name) && (self.only.is_empty() || self.only.contains(name))
        };
        // What the parent imports from a module can be reached through the parent.
        let parent = sources.iter().filter(|(_, module)| module == self.parent);
        let through: BTreeMap<_, _> = parent
            .flat_map(|(file, module)| named(&file.text, module))
            .filter_map(|Named { path, used_as, .. }| Some((used_as?, self.child(&path)?)))
            .collect();
        let mut imports = Imports::new();
        for (file, module) in &sources {
            let Some(from) = self.child(module).filter(is_one) else { continue };
            for Named { path, line, .. } in named(&file.text, module) {
                let to = self.child(&path).map(|name| through.get(name).copied().unwrap_or(name));
                if let Some(to) = to.filter(is_one).filter(|to| *to != from) {
                    let place = || format!("{}:{line}", file.path);
                    imports.entry(from.into()).or_default().entry(to.into()).or_insert_with(place);
                }
            }
        }
        imports
    }

    /// The module that a file is. Tests may import anything.
    fn module_of<'a>(&self, file: &'a File) -> Option<Vec<&'a str>> {
        let path = file.path.strip_prefix(self.sources)?.strip_suffix(".rs")?;
        let module: Vec<_> =
            path.split('/').filter(|name| !["lib", "mod"].contains(name)).collect();
        (!module.contains(&"tests")).then_some(module)
    }

    /// The name that follows the parent in a path.
    fn child<'a>(&self, path: &[&'a str]) -> Option<&'a str> {
        path.get(self.parent.len()).copied().filter(|_| path.starts_with(self.parent))
    }
}

/// A shortest way from a module back to it, with the module at both ends.
fn cycle<'a>(imports: &'a Imports, start: &'a str) -> Option<Vec<&'a str>> {
    let (mut ways, mut seen) = (vec![vec![start]], BTreeSet::new());
    let mut next = 0;
    while let Some(way) = ways.get(next).cloned() {
        for to in imports.get(*way.last()?).into_iter().flat_map(BTreeMap::keys) {
            let longer = [&way[..], &[to.as_str()]].concat();
            if to == start {
                return Some(longer);
            }
            ways.extend(seen.insert(to).then_some(longer));
        }
        next += 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(sources: &[(&str, &str)]) -> Vec<String> {
        let file = |(path, text): &(&str, &str)| File {
            path: format!("crates/node-features/src/{path}"),
            text: (*text).into(),
        };
        let mut findings = Vec::new();
        check(&sources.iter().map(file).collect::<Vec<_>>(), &mut findings);
        findings.iter().map(|finding| finding.replace("crates/node-features/src/", "")).collect()
    }

    #[test]
    fn a_cycle_is_reported_once_with_each_of_its_imports() {
        let (a, b) = (("a.rs", "use crate::{b::B, c};"), ("b/x.rs", "\nuse super::super::c::C;"));
        assert_eq!(findings(&[a, b, ("c.rs", "")]), [""; 0]);
        assert_eq!(
            findings(&[("a.rs", "use crate::b::B;"), b, ("c.rs", "fn f() { crate::a::g() }")]),
            ["a.rs:1: a cycle: `a` imports `b` (a.rs:1), which imports `c` (b/x.rs:2), \
              which imports `a` (c.rs:1)"]
        );
    }

    #[test]
    fn a_name_that_the_parent_passes_on_hides_no_cycle() {
        let (a, b) = (("a.rs", "use crate::b::B;"), ("b.rs", "use crate::First;"));
        for parent in ["pub use self::{a::A as First, b::B};", "use a::First;"] {
            assert_eq!(findings(&[a, b, ("lib.rs", parent)]).len(), 1, "{parent}");
        }
        assert_eq!(findings(&[a, b, ("lib.rs", "struct First;")]), [""; 0]);
    }

    #[test]
    fn of_the_modules_of_events_only_the_features_count() {
        let groups = ("events/groups.rs", "use super::{read, schemas::S};");
        let (schemas, back) = ("events/schemas.rs", "use super::groups::G;");
        assert_eq!(findings(&[groups, (schemas, ""), ("events/read.rs", back)]), [""; 0]);
        assert_eq!(findings(&[groups, (schemas, back)]).len(), 1);
    }
}
