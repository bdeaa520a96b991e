//! The list of allowed differences from the release, and the verdict on those that were found.

use std::collections::BTreeMap;

use crate::Result;

const LIST: &str = "xtask/src/released/corrections.txt";

/// A line `CHECK: NAME` of the list.
struct Entry {
    check: String,
    /// A public name or a test. A test's name covers all its `[parameters]`.
    name: String,
}

impl Entry {
    fn covers(&self, name: &str) -> bool {
        name.strip_prefix(&self.name).is_some_and(|rest| rest.is_empty() || rest.starts_with('['))
    }
}

/// The entries of the list, and the result of comparing checks with them.
#[derive(Default)]
pub struct Corrections {
    entries: Vec<Entry>,
    allowed: usize,
    problems: Vec<String>,
}

impl Corrections {
    /// Reads paragraphs, each of which gives a reason in lines with `#` and then its entries.
    pub fn read(text: &str) -> Result<Self> {
        let (mut corrections, mut has_reason) = (Self::default(), false);
        for line in text.lines() {
            if line.is_empty() || line.starts_with('#') {
                has_reason = !line.is_empty();
                continue;
            }
            let Some((check, name)) = line.split_once(": ").filter(|_| has_reason) else {
                return Err(format!("{LIST}: `{line}` is not `CHECK: NAME` below a reason").into());
            };
            corrections.entries.push(Entry { check: check.into(), name: name.into() });
        }
        corrections
            .require_checks("", |it| it.starts_with("names ") || it.starts_with("released-"))?;
        Ok(corrections)
    }

    /// Fails if an entry with this prefix names a check that does not exist, and so never runs.
    pub fn require_checks(&self, prefix: &str, exists: impl Fn(&str) -> bool) -> Result<()> {
        let mut checks = self.entries.iter().map(|entry| &entry.check);
        match checks.find(|check| check.starts_with(prefix) && !exists(check)) {
            Some(check) => Err(format!("{LIST}: there is no check `{check}`").into()),
            None => Ok(()),
        }
    }

    /// Takes all differences that a check has found, as names with descriptions.
    pub fn compare(&mut self, check: &str, differences: BTreeMap<String, String>) {
        let entries: Vec<_> = self.entries.iter().filter(|entry| entry.check == check).collect();
        for (name, description) in &differences {
            if entries.iter().any(|entry| entry.covers(name)) {
                self.allowed += 1;
            } else {
                self.problems.push(format!("{check}: {name} {description}"));
            }
        }
        for entry in entries.iter().filter(|it| !differences.keys().any(|name| it.covers(name))) {
            let name = &entry.name;
            self.problems.push(format!("{check}: {name} no longer differs; remove its entry"));
        }
    }

    /// Prints the problems, and fails if there are any.
    pub fn verdict(&self) -> Result<()> {
        self.problems.iter().for_each(|problem| println!("!!!! {problem}"));
        println!("{} differences from the release are listed corrections", self.allowed);
        match self.problems.len() {
            0 => Ok(()),
            count => Err(format!("{count} results disagree with the release and {LIST}").into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(check: &str, names: &[&str]) -> Vec<String> {
        let mut corrections = Corrections::read("# It was wrong.\nnames go: a\n").unwrap();
        corrections.compare(check, names.iter().map(|it| ((*it).into(), "fails".into())).collect());
        assert_eq!(corrections.verdict().is_ok(), corrections.problems.is_empty());
        corrections.problems
    }

    #[test]
    fn the_differences_of_a_check_must_be_exactly_its_entries() {
        assert_eq!(problems("names go", &["a[1]", "a[2]"]), [""; 0]);
        assert_eq!(problems("names go", &["a", "ab"]), ["names go: ab fails"]);
        assert_eq!(problems("names go", &[]), ["names go: a no longer differs; remove its entry"]);
        assert_eq!(problems("names java", &["a"]), ["names java: a fails"]);
    }

    #[test]
    fn an_entry_needs_a_reason_and_a_check() {
        assert!(Corrections::read("# A reason.\n\nnames go: a\n").is_err());
        assert!(Corrections::read("# A reason.\nnemes go: a\n").is_err());
    }
}
