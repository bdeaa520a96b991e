//! The newest entries, in memory. They are in no order until they are written.

use std::hash::BuildHasher;

use foldhash::fast::RandomState;
use handfast_log::LogError;
use hashbrown::HashTable;
use parking_lot::Mutex;

use super::{Entry, Listing};

/// Entries with their terms.
///
/// Everything is in a few large blocks of memory, because a quarter of a million small ones are
/// slow to make and to free.
#[derive(Debug, Default)]
pub struct Recent {
    terms: HashTable<Term>,
    hasher: RandomState,
    /// The terms, one after the other.
    bytes: Vec<u8>,
    entries: Vec<Linked>,
    /// Room to sort the terms in, each with its first bytes.
    sorted: Mutex<Vec<(u64, Term)>>,
}

#[derive(Clone, Copy, Debug)]
struct Term {
    /// Where it is in the bytes.
    start: u32,
    length: u32,
    /// Its last entry.
    last: u32,
}

/// An entry of a list, and the one before it.
#[derive(Debug)]
struct Linked {
    entry: Entry,
    before: u32,
    /// The list's last entry in an earlier [`SECTION`], by which a search passes over this one.
    skip: u32,
}

/// How many entries, of all lists, make a section.
const SECTION: u32 = 512;

/// Instead of the index of an entry.
const NONE: u32 = u32::MAX;

impl Term {
    fn of(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.start as usize..][..self.length as usize]
    }
}

impl Recent {
    /// An empty one, with room for a little more than is in another one: a block that grows is
    /// copied, and is there twice for a while.
    pub fn like(other: &Self) -> Self {
        let room = |length: usize| length + length / 8;
        Self {
            terms: HashTable::with_capacity(other.terms.len()),
            hasher: RandomState::default(),
            bytes: Vec::with_capacity(room(other.bytes.len())),
            entries: Vec::with_capacity(room(other.entries.len())),
            sorted: Mutex::default(),
        }
    }

    /// Without its entries, but with its memory.
    pub fn emptied(mut self) -> Self {
        self.terms.clear();
        self.bytes.clear();
        self.entries.clear();
        self
    }

    /// About how much memory it takes.
    pub fn size(&self) -> usize {
        // At most half of the table's places are free.
        let terms = self.terms.len() * 2 * size_of::<Term>();
        terms + self.bytes.len() + self.entries.len() * size_of::<Linked>()
    }

    /// How many terms there are.
    pub fn len(&self) -> usize {
        self.terms.len()
    }

    /// Adds an entry to the end of a list.
    pub fn add(&mut self, term: &[u8], entry: Entry) {
        let Self { terms, hasher, bytes, entries, .. } = self;
        let last = entries.len() as u32;
        let hash = hasher.hash_one(term);
        let before = match terms.find_mut(hash, |there| there.of(bytes) == term) {
            Some(there) => std::mem::replace(&mut there.last, last),
            None => {
                let new = Term { start: bytes.len() as u32, length: term.len() as u32, last };
                bytes.extend(term);
                terms.insert_unique(hash, new, |there| hasher.hash_one(there.of(bytes)));
                NONE
            }
        };
        let is_near = before / SECTION == last / SECTION;
        let skip = if is_near { entries[before as usize].skip } else { before };
        entries.push(Linked { entry, before, skip });
    }

    /// Adds the entries that are wanted to `found`.
    pub fn list(&self, term: &[u8], listing: Listing, found: &mut Vec<Entry>) {
        let hash = self.hasher.hash_one(term);
        let Some(there) = self.terms.find(hash, |there| there.of(&self.bytes) == term) else {
            return;
        };
        let get = |index: u32| self.entries.get(index as usize);
        let mut last = there.last;
        while let Some(skip) = get(last).map(|linked| linked.skip)
            && get(skip).is_some_and(|earlier| earlier.entry.0 > listing.to)
        {
            last = skip;
        }
        let wanted = |last, from| {
            let wanted = self.newest_first(last).skip_while(|(order, _)| *order > listing.to);
            wanted.take_while(move |(order, _)| *order >= from)
        };
        if listing.newest_first {
            let room = listing.limit.saturating_sub(found.len());
            return found.extend(wanted(last, listing.from).take(room));
        }
        let sections = std::iter::successors(Some(last), |last| Some(get(*last)?.skip));
        let sections = sections.map_while(|last| Some((last, get(last)?.entry.0)));
        let sections: Vec<_> = sections.take_while(|(_, order)| *order >= listing.from).collect();
        let (limit, mut from) = (listing.limit.max(found.len()), listing.from);
        for (last, order) in sections.into_iter().rev() {
            if found.len() >= limit {
                break;
            }
            let start = found.len();
            found.extend(wanted(last, from));
            found[start..].reverse();
            from = order.saturating_add(1);
        }
        found.truncate(limit);
    }

    fn newest_first(&self, last: u32) -> impl Iterator<Item = Entry> {
        let mut next = last;
        std::iter::from_fn(move || {
            let linked = self.entries.get(next as usize)?;
            next = linked.before;
            Some(linked.entry)
        })
    }

    /// Gives each term with its list to `write`, in the order of the terms.
    ///
    /// # Errors
    /// Those of `write`.
    pub fn write(
        &self,
        mut write: impl FnMut(&[u8], &[Entry]) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        // Most terms differ in their first bytes, which are quick to compare as a number.
        let start = |term: &[u8]| {
            let mut start = [0; 8];
            let shown = term.len().min(8);
            start[..shown].copy_from_slice(&term[..shown]);
            u64::from_be_bytes(start)
        };
        let (text, mut terms) = (|there: &Term| there.of(&self.bytes), self.sorted.lock());
        terms.clear();
        terms.reserve_exact(self.terms.capacity());
        terms.extend(self.terms.iter().map(|there| (start(text(there)), *there)));
        terms.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| text(&a.1).cmp(text(&b.1))));
        let mut list = Vec::new();
        for (_, there) in terms.iter() {
            list.clear();
            list.extend(self.newest_first(there.last));
            list.reverse();
            write(text(there), &list)?;
        }
        Ok(())
    }

    /// The first terms with a prefix after a term, in order.
    pub fn terms(&self, prefix: &[u8], after: &[u8], limit: usize) -> Vec<Vec<u8>> {
        let terms = self.terms.iter().map(|there| there.of(&self.bytes));
        let wanted = terms.filter(|term| term.starts_with(prefix) && *term > after);
        let mut wanted = wanted.collect::<Vec<_>>();
        wanted.sort_unstable();
        wanted.into_iter().take(limit).map(<[u8]>::to_vec).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_part_of_a_long_list_is_found() {
        let mut recent = Recent::default();
        let term = |order: u64| {
            [u8::from(order.is_multiple_of(700)) + u8::from(!order.is_multiple_of(7)) * 2]
        };
        (1..=5_000).for_each(|order| recent.add(&term(order), (order, order)));
        let ends = [0, 1, 511, 512, 513, 700, 1_025, 3_000, 4_999, 5_000, u64::MAX];
        for (from, to) in ends.iter().flat_map(|from| ends.map(|to| (*from, to))) {
            for (name, limit, newest_first) in (0..18).map(|n| (n % 3, n / 6, n % 6 < 3)) {
                let listing = Listing { from, to, newest_first, limit: [1, 600, 9_000][limit] };
                let all = (1..=5_000).filter(|n| term(*n) == [name as u8] && listing.has(*n));
                let mut expected: Vec<Entry> = all.map(|order| (order, order)).collect();
                if newest_first {
                    expected.reverse();
                }
                expected.truncate(listing.limit);
                let mut found = Vec::new();
                recent.list(&[name as u8], listing, &mut found);
                assert_eq!(found, expected, "{name} {listing:?}");
            }
        }
    }
}
