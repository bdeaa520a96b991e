//! Merges states that differ only in which of several equal branches is which (symmetry reduction:
//! Ip and Dill 1996, "Better verification through symmetry").
//!
//! Which branches are equal is in `world::rename`. The check goes on from the first state of a
//! group that it saw; what holds there holds in all of them.

use std::{collections::HashMap, hash::Hash, rc::Rc};

use foldhash::fast::FixedState;
use handfast_core::transaction::Index;

use super::{Numbers, Row, parts};
use crate::world::{Database, Memo, NodeKey, Packet, Renamed, Setup, exchanges};

pub(super) struct Fold {
    /// All ways to exchange equal branches; the first exchanges none.
    exchanges: Vec<Vec<Index>>,
    nodes: Images<NodeKey>,
    databases: Images<Database>,
    packets: Images<Packet>,
    /// By the smallest state of a group, the one that was seen first.
    first: HashMap<Row, Row, FixedState>,
    unfolded: usize,
    /// The images of the last state, one after the other.
    buffer: Vec<u32>,
    /// The last state and its representative. Deaths within one turn often have the same result.
    last: Option<(Row, Row)>,
}

impl Fold {
    /// `None` if nothing is to be merged.
    pub fn new(setup: &Setup) -> Option<Self> {
        setup.folds.then(|| Self {
            exchanges: exchanges(setup),
            nodes: Images::default(),
            databases: Images::default(),
            packets: Images::default(),
            first: HashMap::default(),
            unfolded: 0,
            buffer: Vec::new(),
            last: None,
        })
    }

    /// The size of all groups together.
    pub fn unfolded(&self) -> usize {
        self.unfolded
    }

    /// The state that stands for the group of a state.
    pub fn canonical(
        &mut self,
        setup: &Setup,
        memo: &Memo,
        databases: &Numbers<Rc<Database>>,
        row: Row,
    ) -> Row {
        if let Some((_, first)) = self.last.as_ref().filter(|(known, _)| *known == row) {
            return Rc::clone(first);
        }
        self.make_images(setup, memo, databases, &row);
        let images = || self.buffer.chunks_exact(row.len());
        let smallest = images().min().expect("one exchange changes nothing");
        let first = self.first.get(smallest).cloned().unwrap_or_else(|| {
            let is_new = |(at, image): &(usize, &[u32])| images().take(*at).all(|it| it != *image);
            self.unfolded += images().enumerate().filter(is_new).count();
            self.first.insert(smallest.into(), Rc::clone(&row));
            Rc::clone(&row)
        });
        self.last = Some((row, Rc::clone(&first)));
        first
    }

    /// Fills the buffer with what a state becomes in each exchange.
    fn make_images(
        &mut self,
        setup: &Setup,
        memo: &Memo,
        databases: &Numbers<Rc<Database>>,
        row: &[u32],
    ) {
        let (exchanges, buffer, length) = (&self.exchanges, &mut self.buffer, row.len());
        let [nodes, at, packets] = parts(setup, row);
        let (first_database, first_packet) = (2 + nodes.len(), length - packets.len());
        buffer.resize(exchanges.len() * length, 0);
        for (place, number) in nodes.iter().enumerate() {
            let renamed = self.nodes.of(exchanges, *number, || memo.key(*number));
            for (image, renamed) in buffer.chunks_exact_mut(length).zip(renamed) {
                image[2 + place] = *renamed;
            }
        }
        for (place, number) in at.iter().enumerate() {
            let renamed = self.databases.of(exchanges, *number, || &databases[*number as usize]);
            let images = buffer.chunks_exact_mut(length).zip(exchanges);
            for ((image, names), renamed) in images.zip(renamed) {
                image[first_database + usize::from(names[place])] = *renamed;
            }
        }
        for (place, number) in packets.iter().enumerate() {
            let renamed = self.packets.of(exchanges, *number, || memo.packet_at(*number));
            for (image, renamed) in buffer.chunks_exact_mut(length).zip(renamed) {
                image[first_packet + place] = *renamed;
            }
        }
        for image in buffer.chunks_exact_mut(length) {
            image[..2].copy_from_slice(&row[..2]);
            image[first_packet..].sort_unstable();
        }
    }
}

/// By the number of a part, the numbers of its images: what it becomes in each exchange.
struct Images<K> {
    all: Numbers<K>,
    /// Empty for a part whose images are not made yet.
    of: Vec<Box<[u32]>>,
}

impl<K> Default for Images<K> {
    fn default() -> Self {
        Self { all: Numbers::default(), of: Vec::new() }
    }
}

impl<K: Renamed + Eq + Hash> Images<K> {
    fn of<'a>(&mut self, exchanges: &[Vec<Index>], number: u32, part: impl Fn() -> &'a K) -> &[u32]
    where
        K: 'a,
    {
        let at = number as usize;
        if at >= self.of.len() {
            self.of.resize_with(at + 1, Box::default);
        }
        if self.of[at].is_empty() {
            let image = |names: &Vec<Index>| self.all.insert_full(part().renamed(names)).0 as u32;
            self.of[at] = exchanges.iter().map(image).collect();
        }
        &self.of[at]
    }
}
