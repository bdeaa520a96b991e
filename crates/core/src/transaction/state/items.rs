//! The saved state of the items of a branch with [`for_each`](crate::rules::Rules::for_each).
//!
//! Items begin in the order of their list, and at most `at_once` of those that have begun are not
//! recorded as done. So no record needs to say that an item begins: after a crash, the first
//! `at_once` open items may have been called, and no other.

use alloc::{string::String, sync::Arc, vec, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    limits::ITEM_LIST_BYTES_MAX,
    plan::Kind,
    transaction::{Decision, Fate, Index, Known, Record, indices, state::history::null_output},
    vote::{JsonText, Proof},
};

/// An item's place in its list, from 0.
pub type ItemIndex = u16;

/// The state is copied with every record, so the copies share it in chunks of this many items.
const ITEMS_PER_CHUNK: usize = 32;

/// The recorded result of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ItemEnd {
    /// Its do or try has succeeded.
    Done,
    /// The run is aborted, and its service has certainly refused it.
    Refused,
    /// The run is aborted, and no call of it has arrived.
    NotDone,
    /// It is undone, delivered, confirmed or cancelled.
    Applied,
}

/// The recorded state of an item.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ItemState {
    /// Its last result. `None` after an abort: it may be done.
    pub end: Option<ItemEnd>,
    /// The output of its do or try.
    pub output: Option<Arc<str>>,
}

impl ItemState {
    /// Whether the decision, once there is one, needs a call for it.
    pub fn is_unfinished(&self) -> bool {
        matches!(self.end, None | Some(ItemEnd::Done))
    }
}

/// The items of a branch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Items {
    values: Arc<[JsonText]>,
    chunks: Vec<Arc<[ItemState]>>,
    done: usize,
    unfinished: usize,
}

impl Items {
    fn new(values: Arc<[JsonText]>) -> Self {
        let chunks =
            values.chunks(ITEMS_PER_CHUNK).map(|it| vec![ItemState::default(); it.len()].into());
        Self { chunks: chunks.collect(), done: 0, unfinished: values.len(), values }
    }

    /// Each item as JSON.
    pub fn values(&self) -> &[JsonText] {
        &self.values
    }

    /// The state of an item.
    pub fn state(&self, item: ItemIndex) -> Option<&ItemState> {
        self.chunks
            .get(usize::from(item) / ITEMS_PER_CHUNK)?
            .get(usize::from(item) % ITEMS_PER_CHUNK)
    }

    /// The states of all items, in their order.
    pub fn states(&self) -> impl Iterator<Item = (ItemIndex, &ItemState)> {
        (0..).zip(self.chunks.iter().flat_map(|chunk| chunk.iter()))
    }

    /// How many have been done, also if they are undone since.
    pub fn done(&self) -> usize {
        self.done
    }

    pub(crate) fn has_unfinished(&self) -> bool {
        self.unfinished > 0
    }

    /// The list of all outputs, once all items are done. It is empty, as an output that never came,
    /// if it would be too long.
    pub(crate) fn outputs(&self) -> Option<JsonText> {
        if self.done < self.values.len() {
            return None;
        }
        let outputs: Vec<_> = self.states().filter_map(|(_, it)| it.output.as_deref()).collect();
        let list: String = ["[", &outputs.join(","), "]"].concat();
        Some(if list.len() <= ITEM_LIST_BYTES_MAX { Proof(list) } else { JsonText::default() })
    }

    /// Sets the result of an item, unless it has a final one.
    fn end(&mut self, item: ItemIndex, end: ItemEnd, output: &JsonText) {
        let Some(chunk) = self.chunks.get_mut(usize::from(item) / ITEMS_PER_CHUNK) else { return };
        let Some(state) = Arc::make_mut(chunk).get_mut(usize::from(item) % ITEMS_PER_CHUNK) else {
            return;
        };
        if !state.is_unfinished() {
            return;
        }
        if end != ItemEnd::Done {
            self.unfinished -= 1;
        } else if state.output.is_none() {
            self.done += 1;
            state.output = Some(if output.0.is_empty() {
                null_output().0.into()
            } else {
                output.0.as_str().into()
            });
        }
        state.end = Some(end);
    }

    /// The whole branch is done, by an operator's declaration or by a commit that is recovered. So
    /// every item needs its undo or confirm, also without a record of its own.
    fn end_all_as_done(&mut self) {
        if self.done == self.values.len() {
            return;
        }
        for state in self.chunks.iter_mut().flat_map(|chunk| Arc::make_mut(chunk).iter_mut()) {
            if state.output.is_none() && state.end != Some(ItemEnd::Applied) {
                self.unfinished += usize::from(!state.is_unfinished());
                self.done += 1;
                *state =
                    ItemState { end: Some(ItemEnd::Done), output: Some(null_output().0.into()) };
            }
        }
    }

    /// Whether the last result of any item is this one.
    pub(crate) fn has(&self, end: ItemEnd) -> bool {
        self.states().any(|(_, state)| state.end == Some(end))
    }

    /// After an abort: those that cannot have begun need no undo.
    fn end_unbegun(&mut self, at_once: u16) {
        let open = self.states().filter(|(_, state)| state.end.is_none());
        let unbegun: Vec<_> = open.skip(at_once.into()).map(|(item, _)| item).collect();
        unbegun.into_iter().for_each(|item| self.end(item, ItemEnd::NotDone, &JsonText::default()));
    }
}

impl Known {
    /// The items of a branch, once its list is recorded.
    pub fn items(&self, branch: Index) -> Option<&Items> {
        self.history(branch)?.items.as_ref()
    }

    pub(crate) fn items_at_once(&self, branch: Index) -> u16 {
        self.rules(branch)
            .and_then(|rules| rules.for_each.as_ref())
            .map_or(1, |it| it.at_once.max(1))
    }

    /// Applies a record to the items that it affects.
    pub(crate) fn apply_to_items(&mut self, record: &Record) {
        match record {
            Record::Listed { branch, items } => self.change_history(*branch, |history, fate| {
                history.items = Some(Items::new(Arc::clone(items)));
                end_stuck(fate);
            }),
            Record::ItemEnded { branch, item, end, output, .. } => {
                self.change_history(*branch, |history, fate| {
                    history.items.iter_mut().for_each(|items| items.end(*item, *end, output));
                    // If another item needs an operator too, its next answer says so.
                    end_stuck(fate);
                });
            }
            Record::Done { branch, .. } => self.change_items(*branch, Items::end_all_as_done),
            Record::Decided { decision, .. } if self.accepts_decision(decision) => {
                for branch in indices(self) {
                    let at_once = self.items_at_once(branch);
                    if *decision != Decision::Commit {
                        self.change_items(branch, |items| items.end_unbegun(at_once));
                    } else if self.kind(branch) != Kind::Deliver && self.skipped(branch).is_none() {
                        self.change_items(branch, Items::end_all_as_done);
                    }
                }
            }
            _ => {}
        }
    }

    fn change_items(&mut self, branch: Index, change: impl FnOnce(&mut Items)) {
        if self.items(branch).is_some() {
            self.change_history(branch, |history, _| history.items.as_mut().map_or((), change));
        }
    }
}

fn end_stuck(fate: &mut Fate) {
    if matches!(fate, Fate::Stuck(_)) {
        *fate = Fate::Open;
    }
}
