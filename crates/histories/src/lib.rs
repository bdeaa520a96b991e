//! Finds the anomalies of isolation in a history of appends and reads.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! No element is appended to a key twice, and a read returns all elements of its key. So a read
//! tells who wrote before it, who wrote after it, and for a list in which order. These are the
//! dependencies of Adya's *Weak Consistency* (1999). The history is serializable only if they have
//! no cycle.

mod graph;

use std::collections::{BTreeMap, BTreeSet};

use graph::{Dependency, Graph};

/// How a key keeps its elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shape {
    /// One item with the elements in the order of their appends.
    List,
    /// One item without an order, such as a number with one bit for each element.
    Sum,
    /// An item for each element. A read finds them by a predicate.
    Set,
}

/// What is appended to and read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The resource that has it.
    pub resource: &'static str,
    /// How it keeps its elements.
    pub shape: Shape,
    /// Its number among the keys of this resource and shape.
    pub number: u32,
}

/// What a transaction has done, as its caller knows it.
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    /// Its name in reports.
    pub name: String,
    /// Whether it has committed. Otherwise it never will.
    pub committed: bool,
    /// The elements that it has appended, in order.
    pub appends: Vec<(Key, u32)>,
    /// What it has read.
    pub reads: Vec<(Key, Vec<u32>)>,
    /// When its caller was told that it has committed.
    pub answered_at: Option<u64>,
    /// Its reads must have everything that was answered before this time.
    pub sees_all_before: Option<u64>,
}

/// What can be wrong with a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    /// A cycle of overwrites.
    G0,
    /// A read of what an aborted transaction wrote.
    G1a,
    /// A read of some, but not all, of a transaction's appends to one key.
    G1b,
    /// A cycle of overwrites and reads, with at least one read.
    G1c,
    /// A cycle in which exactly one read misses a write.
    GSingle,
    /// A cycle in which reads of items miss writes.
    G2Item,
    /// A cycle in which a read by a predicate misses a write.
    G2,
    /// A read has an element twice, or one that nobody appended, or an order that another denies.
    Garbled,
    /// A read lacks what it was promised: a write that was answered before.
    Stale,
}

/// The anomalies of a history, each with one example in words.
pub type Found = BTreeMap<Anomaly, String>;

/// The appends to one key: each element with the index of its transaction.
type Writers = BTreeMap<u32, usize>;

/// Checks a history.
///
/// # Panics
///
/// If an element is appended to a key twice.
pub fn check(history: &[Transaction]) -> Found {
    let mut writers = BTreeMap::<Key, Writers>::new();
    for (index, transaction) in history.iter().enumerate() {
        for &(key, element) in &transaction.appends {
            let earlier = writers.entry(key).or_default().insert(element, index);
            assert!(earlier.is_none(), "{element} is appended to {key:?} twice");
        }
    }
    let mut check = Check { history, graph: Graph::new(history.len()), found: Found::new() };
    let (mut lists, nobody) = (BTreeMap::<Key, Vec<&[u32]>>::new(), Writers::new());
    for (reader, transaction) in history.iter().enumerate().filter(|(_, it)| it.committed) {
        for (key, elements) in &transaction.reads {
            check.read(reader, *key, elements, writers.get(key).unwrap_or(&nobody));
            if key.shape == Shape::List {
                lists.entry(*key).or_default().push(elements);
            }
        }
    }
    for (key, reads) in lists {
        check.order(key, &reads, writers.get(&key).unwrap_or(&nobody));
    }
    let Check { graph, mut found, .. } = check;
    found.extend(graph.cycles(|index| &history[index].name));
    found
}

struct Check<'a> {
    history: &'a [Transaction],
    graph: Graph,
    found: Found,
}

impl Check<'_> {
    /// A reader comes after the writers that it sees, and before all others.
    fn read(&mut self, reader: usize, key: Key, elements: &[u32], writers: &Writers) {
        let (history, seen) = (self.history, BTreeSet::from_iter(elements));
        let mut report = |anomaly, what: &str| {
            let words = || format!("{} read {elements:?} at {key:?}: {what}", history[reader].name);
            self.found.entry(anomaly).or_insert_with(words);
        };
        if seen.len() < elements.len() || seen.iter().any(|it| !writers.contains_key(it)) {
            report(Anomaly::Garbled, "these were not appended");
        }
        for (element, &writer) in writers.iter().filter(|(_, writer)| **writer != reader) {
            let Transaction { name, committed, appends, answered_at, .. } = &history[writer];
            match (seen.contains(element), committed) {
                (true, true) => self.graph.add(writer, reader, Dependency::Read, key),
                (true, false) => report(Anomaly::G1a, &format!("{name} has aborted")),
                (false, false) => {}
                (false, true) => {
                    if appends.iter().any(|(at, other)| *at == key && seen.contains(other)) {
                        report(Anomaly::G1b, &format!("{name} has also appended {element}"));
                    }
                    let times = answered_at.zip(history[reader].sees_all_before);
                    if times.is_some_and(|(answered, began)| answered < began) {
                        report(Anomaly::Stale, &format!("{name} had appended {element}"));
                    }
                    let missed = match key.shape {
                        Shape::Set => Dependency::MissedMatch,
                        Shape::List | Shape::Sum => Dependency::MissedItem,
                    };
                    self.graph.add(reader, writer, missed, key);
                }
            }
        }
    }

    /// The longest read of a list has the order of its writers, and every other is its beginning.
    fn order(&mut self, key: Key, reads: &[&[u32]], writers: &Writers) {
        let longest = reads.iter().copied().max_by_key(|read| read.len()).unwrap_or_default();
        if let Some(other) = reads.iter().find(|read| !longest.starts_with(read)) {
            let words = format!("{key:?} was read as {other:?} and as {longest:?}");
            self.found.entry(Anomaly::Garbled).or_insert(words);
        }
        let order = longest.iter().filter_map(|element| writers.get(element).copied());
        let order: Vec<_> = order.filter(|writer| self.history[*writer].committed).collect();
        for pair in order.windows(2).filter(|pair| pair[0] != pair[1]) {
            self.graph.add(pair[0], pair[1], Dependency::Write, key);
        }
    }
}
