//! The public names of one language, and how today's differ from those of the release.
//!
//! A listing program prints lines of `NAME`, `MEMBER` and any number of facts, separated by tabs.
//! The member is empty for the name itself, and the lines of one member add up. Every fact of the
//! release must still hold, so additions pass. The exception is the fact `requires A B …`, with all
//! that a program must supply or handle: parameters, fields, variants or methods. It must not grow.

use std::collections::{BTreeMap, BTreeSet};

use crate::Result;

type Facts = BTreeSet<String>;
type Members = BTreeMap<String, Facts>;

/// The members of each name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Listing(BTreeMap<String, Members>);

impl Listing {
    pub fn add(&mut self, name: &str, member: &str, facts: impl IntoIterator<Item = String>) {
        let known = self.0.entry(name.into()).or_default().entry(member.into()).or_default();
        known.extend(facts.into_iter().filter(|fact| !fact.is_empty()));
    }

    /// Reads the output of a listing program, or the text of [`Self::write`].
    pub fn read(text: &str) -> Result<Self> {
        let (mut listing, mut name) = (Self::default(), "");
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let mut parts = line.split('\t');
            name = parts.next().filter(|name| !name.is_empty()).unwrap_or(name);
            let member = parts.next().unwrap_or_default();
            if let Some(other) = member.strip_prefix("= ") {
                let members = listing.0.get(other).ok_or(format!("`{other}` is not listed"))?;
                listing.0.insert(name.into(), members.clone());
            } else {
                listing.add(name, member, parts.map(String::from));
            }
        }
        if listing.0.is_empty() { Err("the listing is empty".into()) } else { Ok(listing) }
    }

    /// A short text: a name is not repeated for its members, and a second name of a type refers to
    /// the first.
    pub fn write(&self) -> String {
        let mut first_names: BTreeMap<&Members, &str> = BTreeMap::new();
        let mut text = String::new();
        for (name, members) in &self.0 {
            text += name;
            let first = *first_names.entry(members).or_insert(name);
            if first != name && members.len() > 1 {
                text.extend(["\t= ", first, "\n"]);
                continue;
            }
            for (member, facts) in members {
                let line: String =
                    [member].into_iter().chain(facts).flat_map(|it| ["\t", it]).collect();
                text.extend([line.trim_end(), "\n"]);
            }
        }
        text
    }

    /// The names of this listing that `today` breaks, each with a description.
    pub fn differences(&self, today: &Self) -> BTreeMap<String, String> {
        let mut differences = BTreeMap::new();
        for (name, members) in &self.0 {
            let Some(todays_members) = today.0.get(name) else {
                differences.insert(name.clone(), "is removed".into());
                continue;
            };
            for (member, facts) in members {
                let difference = match todays_members.get(member) {
                    Some(todays_facts) => difference(facts, todays_facts),
                    None => Some("is removed".into()),
                };
                differences.extend(difference.map(|text| (format!("{name}{member}"), text)));
            }
        }
        differences
    }
}

fn requirements(fact: &str) -> Option<impl Iterator<Item = &str>> {
    let mut words = fact.split(' ');
    (words.next() == Some("requires")).then_some(words)
}

fn difference(released: &Facts, today: &Facts) -> Option<String> {
    let is_open = today.iter().all(|fact| requirements(fact).is_none());
    let is_lost = |fact: &&String| is_open || requirements(fact).is_none();
    let quote = |fact: &String| format!("`{fact}`");
    let lost: Vec<_> = released.difference(today).filter(is_lost).map(quote).collect();
    if !lost.is_empty() {
        let new: Vec<_> = today.difference(released).map(quote).collect();
        let new = if new.is_empty() { "nothing".into() } else { new.join(", ") };
        return Some(format!("has lost {}, and gained {new}", lost.join(", ")));
    }
    // Each overload has its own requirements, and one that asks for no more must remain.
    released.iter().filter_map(|fact| requirements(fact)).find_map(|known| {
        let known: BTreeSet<_> = known.collect();
        let overloads = today.iter().filter_map(|fact| requirements(fact));
        let new = overloads.map(|all| all.filter(|it| !known.contains(it)).collect::<Vec<_>>());
        let fewest = new.min_by_key(Vec::len).filter(|new| !new.is_empty())?;
        Some(format!("now requires `{}`", fewest.join("`, `")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = "A\t\tclass\nA\t.run\tx: int\trequires x\nB\t\tclass\n\
                            B\t.run\trequires x\tx: int\nC\t\n";

    fn differences(today: &str) -> Vec<String> {
        let released = Listing::read(RELEASED).unwrap();
        let differences = released.differences(&Listing::read(today).unwrap());
        differences.iter().map(|(name, text)| format!("{name} {text}")).collect()
    }

    #[test]
    fn the_short_text_has_the_whole_listing() {
        let listing = Listing::read(RELEASED).unwrap();
        assert_eq!(listing.write(), "A\t\tclass\n\t.run\trequires x\tx: int\nB\t= A\nC\n");
        assert_eq!(Listing::read(&listing.write()).unwrap(), listing);
        assert!(Listing::read("# only a comment\n").is_err());
    }

    #[test]
    fn facts_may_be_added_and_requirements_removed() {
        let today = RELEASED.replace("requires x", "requires\ty: str") + "D\t\n";
        assert_eq!(differences(&today), [""; 0]);
    }

    #[test]
    fn a_removal_a_change_and_a_new_requirement_are_named() {
        let today = "A\t\tclass\nA\t.run\tx: int\trequires x y\n\
                     B\t\tclass\nB\t.run\trequires x\tx: str\n";
        let named = [
            "A.run now requires `y`",
            "B.run has lost `x: int`, and gained `x: str`",
            "C is removed",
        ];
        assert_eq!(differences(today), named);
    }
}
