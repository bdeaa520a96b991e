//! Tells from a suite's sources whether a filter can match one of its tests, so that the other
//! suites are not built. Each build checks that none of the real tests would have been missed.

use std::{collections::BTreeSet, fs, path::Path};

use crate::{Result, repo};

/// The only file whose macro declares tests in other crates, and that macro's name.
const SHARED_TESTS: (&str, &str) = ("crates/storage/src/conformance.rs", "storage_conformance!");

/// The words of which the paths of a suite's tests can consist.
#[derive(Default)]
pub struct Identifiers {
    modules: BTreeSet<String>,
    /// The functions with a test attribute, and every word that a macro may use as their name.
    functions: BTreeSet<String>,
}

impl Identifiers {
    /// Reads the Rust files below a directory.
    pub fn read(directory: &Path) -> Result<Self> {
        let mut identifiers = Self::default();
        let mut unread = vec![directory.to_path_buf()];
        while let Some(path) = unread.pop() {
            if path.is_dir() {
                for entry in fs::read_dir(path)? {
                    unread.push(entry?.path());
                }
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let source = fs::read_to_string(path)?;
                identifiers.add(&source);
                if source.contains(SHARED_TESTS.1) {
                    identifiers.add(&fs::read_to_string(repo::root().join(SHARED_TESTS.0))?);
                }
            }
        }
        Ok(identifiers)
    }

    fn add(&mut self, source: &str) {
        let words = source.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let words = words.filter(|word| !word.is_empty());
        if source.contains("mod $") {
            self.modules.extend(words.clone().map(String::from));
        }
        if source.contains("fn $") {
            self.functions.extend(words.clone().map(String::from));
        }
        let mut previous = "";
        let mut follows_test_attribute = false;
        for word in words {
            match previous {
                "mod" => drop(self.modules.insert(word.into())),
                "test" => follows_test_attribute = true,
                "fn" if follows_test_attribute => {
                    self.functions.insert(word.into());
                    follows_test_attribute = false;
                }
                _ => {}
            }
            previous = word;
        }
    }

    /// Whether the path of a test may contain this text.
    pub fn may_form(&self, part: &str) -> bool {
        let (modules, last) = part.rsplit_once(':').unwrap_or(("", part));
        let ends_a_module =
            |end: &str| end.is_empty() || self.modules.iter().any(|name| name.ends_with(end));
        modules.split(':').all(ends_a_module)
            && self.modules.iter().chain(&self.functions).any(|name| name.contains(last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_a_path_needs_its_modules_and_its_test() {
        let mut identifiers = Identifiers::default();
        identifiers.add("mod deadlocks; #[tokio::test] async fn one_is_found() {} fn helper() {}");
        for part in ["locks::", "deadlocks::one_is_found", "::one", "is_fo", "dead", ""] {
            assert!(identifiers.may_form(part), "{part}");
        }
        for part in ["keys::", "dead::", "helper", "locks::two", "sdks/python"] {
            assert!(!identifiers.may_form(part), "{part}");
        }
    }
}
