//! Remembers which recent message caused which, and follows these links to detect loops for
//! `loops.rs`. The table is in memory, and has a fixed limit.
//!
//! A message is only recorded when it is seen; its chain is followed later, by `cycle`. So it does
//! not matter in which order messages are seen, or how often.

use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasher, RandomState},
    mem,
    sync::Arc,
};

/// At least so many messages are remembered, and at most twice as many.
pub(super) const REMEMBERED: usize = 50_000;
/// Most causes that are followed from one message.
const CHAIN_MAX: usize = 1_000;
/// A type is shown with at most so many bytes.
const SHOWN_BYTES_MAX: usize = 64;

/// What a message says about itself and its cause.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seen<'a> {
    /// The message's id, which is unique within its source.
    pub id: &'a str,
    /// Who has sent it.
    pub source: &'a str,
    /// Its event type.
    pub kind: &'a str,
    /// The id that all messages of one piece of work share.
    pub correlationid: Option<&'a str>,
    /// The id of the message that has caused it.
    pub causationid: Option<&'a str>,
}

impl Seen<'_> {
    /// Whether the message names a cause, or has an id that a run may have given it.
    pub fn may_have_cause(&self) -> bool {
        self.causationid.is_some() || self.id.contains('/')
    }
}

/// One message in a chain of causes. Ids are kept as hashes, so that a long id takes no more room.
#[derive(Clone)]
struct Link {
    id: u64,
    /// The message that this one names as its cause, and the run that produced that cause. For a
    /// message without a cause, the run that produced the message itself.
    causes: [Option<u64>; 2],
    /// A hash of the message's source and type.
    source_and_type: u64,
    correlation: Option<u64>,
    kind: Arc<str>,
}

/// Messages by their ids. Those that were neither noted nor walked for longest are forgotten.
#[derive(Default)]
pub(super) struct Chains {
    hasher: RandomState,
    young: HashMap<u64, Link>,
    old: HashMap<u64, Link>,
}

impl Chains {
    /// Remembers a message.
    pub fn note(&mut self, seen: &Seen<'_>) {
        let link = self.link(seen);
        // A relay gives an event a source. It is still the same message.
        let is_same = |known: &Link| (known.causes, &known.kind) == (link.causes, &link.kind);
        if !self.find(link.id).is_some_and(|known| is_same(&known)) {
            self.put(link);
        }
    }

    /// Remembers that a message has started a run. `name` is its gid or the id of a branch: the ids
    /// of all that the run sends or appends begin with one of these and a slash.
    pub fn note_run(&mut self, name: &str, saga: &str, cause: &str) {
        let id = self.run(name);
        let causes = [Some(self.hasher.hash_one(cause)), None];
        let source_and_type = self.hasher.hash_one(saga);
        let kind = format!("saga {saga}").into();
        self.put(Link { id, causes, source_and_type, correlation: None, kind });
    }

    /// If the message's source and type occur more than `repeats_max` times along its chain: the
    /// types of the last round, which begins and ends with the message's.
    pub fn cycle(&mut self, seen: &Seen<'_>, repeats_max: u32) -> Option<Vec<Arc<str>>> {
        let first = self.link(seen);
        let mut at = first.clone();
        let mut correlation = first.correlation;
        let mut repeats = 1;
        let mut round = vec![Arc::clone(&first.kind)];
        let mut walked = HashSet::from([first.id]);
        while repeats <= repeats_max {
            at = at.causes.into_iter().flatten().find_map(|id| self.find(id))?;
            // Sources may use the same ids. Then an unrelated message is found as the cause, or one
            // that was walked already.
            let is_other = correlation.zip(at.correlation).is_some_and(|(one, two)| one != two);
            if is_other || !walked.insert(at.id) || walked.len() > CHAIN_MAX + 1 {
                return None;
            }
            correlation = correlation.or(at.correlation);
            round.extend((repeats == 1).then(|| Arc::clone(&at.kind)));
            repeats += u32::from(at.source_and_type == first.source_and_type);
        }
        round.reverse();
        Some(round)
    }

    fn link(&self, seen: &Seen<'_>) -> Link {
        let hash = |id: &str| self.hasher.hash_one(id);
        let run = match seen.causationid {
            Some(cause) => cause.split('/').next(),
            None => seen.id.split_once('/').map(|(run, _)| run),
        };
        Link {
            id: hash(seen.id),
            causes: [seen.causationid.map(hash), run.map(|run| self.run(run))],
            source_and_type: self.hasher.hash_one((seen.source, seen.kind)),
            correlation: seen.correlationid.map(hash),
            kind: seen.kind[..seen.kind.floor_char_boundary(SHOWN_BYTES_MAX)].into(),
        }
    }

    fn run(&self, name: &str) -> u64 {
        self.hasher.hash_one(("run", name))
    }

    fn find(&mut self, id: u64) -> Option<Link> {
        if let Some(link) = self.young.get(&id) {
            return Some(link.clone());
        }
        let link = self.old.remove(&id)?;
        self.put(link.clone());
        Some(link)
    }

    fn put(&mut self, link: Link) {
        if self.young.len() >= REMEMBERED {
            self.old = mem::take(&mut self.young);
        }
        self.young.insert(link.id, link);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen<'a>(id: &'a str, kind: &'a str, cause: &'a str) -> Seen<'a> {
        Seen { id, kind, causationid: Some(cause), ..Seen::default() }
    }

    fn cycle(chains: &mut Chains, seen: &Seen<'_>) -> Option<String> {
        chains.cycle(seen, 2).map(|round| round.join(" "))
    }

    #[test]
    fn neither_order_nor_duplicates_change_what_is_a_loop() {
        let all = [("1", "A", "0"), ("2", "B", "1"), ("3", "A", "2"), ("4", "C", "3")];
        let mut chains = Chains::default();
        for (id, kind, cause) in all.iter().rev().chain(&all) {
            chains.note(&seen(id, kind, cause));
        }
        assert_eq!(cycle(&mut chains, &seen("3", "A", "2")), None);
        let third = seen("5", "A", "4");
        assert_eq!(cycle(&mut chains, &third).as_deref(), Some("A C A"));
        assert_eq!(cycle(&mut chains, &Seen { source: "other", ..third }), None);
    }

    #[test]
    fn ids_that_sources_share_make_no_loop() {
        let mut chains = Chains::default();
        for (id, cause) in [("1", "0"), ("2", "1"), ("3", "2")] {
            let of_its_own = Seen { correlationid: Some(id), ..seen(id, "A", cause) };
            chains.note(&of_its_own);
            assert_eq!(cycle(&mut chains, &of_its_own), None);
        }
        chains.note(&seen("x", "A", "x"));
        assert_eq!(cycle(&mut chains, &seen("x", "A", "x")), None);
        assert_eq!(cycle(&mut chains, &seen("y", "A", "x")), None);
    }

    #[test]
    fn a_chain_goes_through_a_run_whose_messages_are_not_seen() {
        let mut chains = Chains::default();
        chains.note(&seen("1", "A", "0"));
        chains.note_run("g1", "s", "1");
        chains.note(&seen("2", "A", "g1/tell"));
        chains.note_run("g2", "s", "2");
        let appended = Seen { id: "g2/0", kind: "A", ..Seen::default() };
        assert_eq!(cycle(&mut chains, &appended).as_deref(), Some("A saga s A"));
    }

    #[test]
    fn a_slow_loop_is_remembered_and_other_messages_are_not() {
        let mut chains = Chains::default();
        let mut found = None;
        for (id, cause) in [("1", "0"), ("2", "1"), ("3", "2")] {
            chains.note(&seen(id, "A", cause));
            found = cycle(&mut chains, &seen(id, "A", cause));
            (1..REMEMBERED).for_each(|n| chains.note(&seen(&format!("{id}-{n}"), "B", "")));
        }
        assert_eq!(found.as_deref(), Some("A A"));
        assert!(chains.young.len() + chains.old.len() <= 2 * REMEMBERED);
    }
}
