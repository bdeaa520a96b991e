//! Finds events in memory by their types and tags.

use std::{
    collections::{BTreeSet, HashMap},
    ops::RangeInclusive,
};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    query::{Item, Query},
    store::{Event, Position},
};

/// The positions of events, by the hashes of their types and tags.
#[derive(Debug, Default)]
pub struct Lists(HashMap<u64, BTreeSet<Position>>);

impl Lists {
    pub fn add(&mut self, position: Position, event: &Event) {
        for key in keys(event) {
            self.0.entry(key).or_default().insert(position);
        }
    }

    pub fn remove(&mut self, position: Position, event: &Event) {
        for key in keys(event) {
            let Some(list) = self.0.get_mut(&key) else { continue };
            list.remove(&position);
            if list.is_empty() {
                self.0.remove(&key);
            }
        }
    }

    /// Positions in order, among which are all that the query finds; the caller checks each. The
    /// query must not be one that finds all events.
    pub fn candidates(
        &self,
        query: &Query,
        positions: RangeInclusive<Position>,
        is_down: bool,
    ) -> impl Iterator<Item = Position> + use<'_> {
        let lists: Vec<_> = query.items.iter().flat_map(|item| self.shortest(item)).collect();
        let (mut low, mut high) = positions.into_inner();
        std::iter::from_fn(move || {
            let ranges = lists.iter().filter(|_| low <= high).map(|list| list.range(low..=high));
            let next = *match is_down {
                true => ranges.filter_map(|mut range| range.next_back()).max()?,
                false => ranges.filter_map(|mut range| range.next()).min()?,
            };
            (low, high) = if is_down { (low, next - 1) } else { (next + 1, high) };
            Some(next)
        })
    }

    /// The lists of an item's types, or that of one of its tags: whichever have fewer entries.
    fn shortest(&self, item: &Item) -> Vec<&BTreeSet<Position>> {
        let of_types = item.types.iter().filter_map(|name| self.0.get(&type_key(name))).collect();
        let of_types = (!item.types.is_empty()).then_some(of_types);
        let of_tags = item.tags.iter().map(|name| Vec::from_iter(self.0.get(&tag_key(name))));
        let entries =
            |lists: &Vec<&BTreeSet<_>>| lists.iter().map(|list| list.len()).sum::<usize>();
        of_tags.chain(of_types).min_by_key(entries).unwrap_or_default()
    }
}

fn keys(event: &Event) -> impl Iterator<Item = u64> {
    event.tags.iter().map(|name| tag_key(name)).chain([type_key(&event.event_type)])
}

fn type_key(name: &str) -> u64 {
    xxh3_64_with_seed(name.as_bytes(), 0)
}

fn tag_key(name: &str) -> u64 {
    xxh3_64_with_seed(name.as_bytes(), 1)
}
