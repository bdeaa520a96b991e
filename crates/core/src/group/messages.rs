//! Inputs, records, effects and answers of the machine of a consumer group.

use alloc::{boxed::Box, collections::BTreeMap, sync::Arc, vec::Vec};

use super::{Event, EventKey, Group, Lease, Parked, Saved, Settings, Skipped, Waiting};
use crate::{
    id::RequestId,
    tagged::records,
    time::{Now, Timer},
};

/// An input of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Input {
    /// A request of a caller.
    Ask {
        /// The request to answer.
        request: RequestId,
        /// The time.
        now: Now,
        /// What it asks for.
        ask: Ask,
    },
    /// The caller of [`Ask::Take`] has gone before it was answered.
    Gone {
        /// The request that was to be answered.
        request: RequestId,
        /// The time.
        now: Now,
    },
    /// The answer to [`Effect::Read`]: the events of the group up to a position.
    Read {
        /// The time.
        now: Now,
        /// The group, by its [id](Group::id).
        group: u64,
        /// The events, by position.
        events: Vec<(u64, Event)>,
        /// The store was read up to here.
        to: u64,
    },
    /// The answer to [`Effect::Find`]: the events with one key up to a position.
    Found {
        /// The time.
        now: Now,
        /// The group, by its [id](Group::id).
        group: u64,
        /// The key.
        key: EventKey,
        /// The position after which they were looked for.
        after: u64,
        /// The events, by position.
        events: Vec<(u64, Event)>,
        /// They were looked for up to here.
        to: u64,
    },
    /// The answer to [`Effect::TellTime`].
    Time(Now),
    /// A timer fired.
    Due(Timer),
}

/// What a caller can ask for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ask {
    /// Creates the group.
    Create {
        /// What it is for.
        settings: Settings,
        /// The position before its first event.
        after: u64,
    },
    /// A worker takes events, and waits if there are none. Its `request` is set by the machine.
    Take(Waiting),
    /// A worker has handled events of its lease.
    Done {
        /// The lease.
        lease: u64,
        /// The positions of the events; all that are left if absent.
        events: Option<Vec<u64>>,
        /// Whether it gives the others back.
        is_last: bool,
    },
    /// Events of a lease are no longer in the store.
    Deleted {
        /// The lease.
        lease: u64,
        /// Their positions.
        events: Vec<u64>,
    },
    /// A worker has failed to handle an event. It gives back all of its events with the same key.
    Failed {
        /// The lease.
        lease: u64,
        /// The position of the event.
        position: u64,
        /// Why.
        reason: Box<str>,
    },
    /// As [`Ask::Failed`], but the key is parked at once, whatever the group does with failures.
    Park {
        /// The lease.
        lease: u64,
        /// The position of the event.
        position: u64,
        /// Why.
        reason: Box<str>,
    },
    /// A worker gives back the events of some keys, because they must wait for something. They wait
    /// like keys that have failed, but it counts as no try.
    Postpone {
        /// The lease.
        lease: u64,
        /// Why each key waits.
        reasons: BTreeMap<EventKey, Box<str>>,
        /// How long they wait, in milliseconds.
        after_ms: u64,
    },
    /// What a postponed key has waited for is over. Any other key stays as it is.
    Wake {
        /// The key.
        key: EventKey,
    },
    /// A worker needs more time.
    Renew {
        /// The lease.
        lease: u64,
    },
    /// An operator has events tried again that failed.
    Retry {
        /// Their key; all keys if absent.
        key: Option<EventKey>,
    },
    /// An operator skips the event for which a key is parked.
    Skip {
        /// The key.
        key: EventKey,
        /// Only if it is this event.
        position: Option<u64>,
        /// Who does it, and why.
        why: Box<str>,
    },
    /// An operator deletes the group.
    Delete,
}

impl Input {
    /// The time that it brings. A timer knows only when it was to fire.
    pub(super) fn now(&self) -> Result<Now, Timer> {
        match self {
            Self::Ask { now, .. }
            | Self::Gone { now, .. }
            | Self::Read { now, .. }
            | Self::Found { now, .. }
            | Self::Time(now) => Ok(*now),
            Self::Due(timer) => Err(*timer),
        }
    }

    /// The request that it wants an answer to.
    pub fn request(&self) -> Option<RequestId> {
        match self {
            Self::Ask { request, .. } => Some(*request),
            _ => None,
        }
    }
}

impl From<Timer> for Input {
    fn from(timer: Timer) -> Self {
        Self::Due(timer)
    }
}

records! {
    /// A record of a consumer group. In the log it is JSON with the kind as tag.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Record {
        /// The group was created.
        Created(Arc<Group>),
        /// A worker got events.
        Given {
            /// Identifies the lease, and is higher than those before. It is also the
            /// [stamp](Now::stamp) of its time, or a little more.
            lease: u64,
            /// What it got.
            given: Arc<Lease>,
        },
        /// Events are handled.
        Done {
            /// The lease that they were of.
            lease: u64,
            /// Their positions; all that were left if absent.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            events: Option<Vec<u64>>,
            /// All events up to here are handled, but for those of keys that are behind.
            position: u64,
            /// Those after `position`, but for those of keys that are behind.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            ahead: Vec<u64>,
            /// The last event of each key that is behind.
            #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
            behind: BTreeMap<EventKey, u64>,
            /// When, as a [stamp](Now::stamp).
            at: u64,
        },
        /// A worker no longer has events that it has not handled.
        Returned {
            /// The lease.
            lease: u64,
            /// Their key; all events if absent.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            key: Option<EventKey>,
            /// When, as a [stamp](Now::stamp).
            at: u64,
        },
        /// The events of a key are not handled any more, because one has failed too often.
        Parked {
            /// The key.
            key: EventKey,
            /// Why.
            parked: Parked,
        },
        /// The events of a parked key are handled again.
        Resumed {
            /// The key; all parked keys if absent.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            key: Option<EventKey>,
            /// When, as a [stamp](Now::stamp).
            at: u64,
        },
        /// An event of a parked key was skipped. The events after it are handled again.
        Skipped(Arc<Skipped>),
        /// More events were passed, which other records do not say.
        Passed {
            /// All events up to here are handled, but for those of keys that are behind.
            position: u64,
            /// Keys that are no longer behind.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            caught_up: Vec<EventKey>,
            /// When, as a [stamp](Now::stamp).
            at: u64,
        },
        /// The group was deleted.
        Deleted {
            /// When, as a [stamp](Now::stamp).
            at: u64,
        },
        /// All of the saved state.
        Snapshot(Saved),
    }
}

impl Record {
    /// When it was written, as a [stamp](Now::stamp).
    pub fn at(&self) -> u64 {
        match self {
            Self::Created(group) => group.id,
            Self::Given { lease, .. } => *lease,
            Self::Parked { parked, .. } => parked.at,
            Self::Skipped(skipped) => skipped.at,
            Self::Done { at, .. }
            | Self::Returned { at, .. }
            | Self::Resumed { at, .. }
            | Self::Passed { at, .. }
            | Self::Deleted { at } => *at,
            Self::Snapshot(saved) => saved.token,
        }
    }
}

/// A request to the outside.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// Answers a request.
    Reply {
        /// The request.
        request: RequestId,
        /// The answer.
        answer: Answer,
    },
    /// Reads the events of the group after a position. While there are none, this waits.
    Read {
        /// The group.
        group: Arc<Group>,
        /// The position.
        after: u64,
    },
    /// Reads the events of the group with one key.
    Find {
        /// The group.
        group: Arc<Group>,
        /// The key.
        key: EventKey,
        /// Only events after this position.
        after: u64,
        /// Only events up to this position.
        to: u64,
    },
    /// Arms the group's timer. It has only one: an earlier one need not fire.
    Arm {
        /// The timer.
        timer: Timer,
        /// When it fires.
        after_ms: u64,
    },
    /// The group's timer need not fire.
    Disarm,
    /// Asks for [`Input::Time`], after a restart.
    TellTime,
    /// A lease was not renewed in time.
    LeaseOver(Arc<Lease>),
    /// The events of a key are not handled any more.
    Parked(EventKey, Parked),
    /// An event was skipped.
    Skipped(Arc<Skipped>),
}

/// An answer to a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Answer {
    /// The group is there.
    Created {
        /// Whether it is new.
        is_new: bool,
    },
    /// There is a group of this name with other settings.
    OtherSettings,
    /// There is no such group.
    NoSuchGroup,
    /// The worker has these events.
    Given {
        /// Identifies the lease.
        lease: u64,
        /// How long it lasts.
        left_ms: u64,
        /// The events, by position.
        events: BTreeMap<u64, Given>,
    },
    /// There are no events that the worker could handle, and its wait is over.
    Nothing,
    /// Too many workers wait already.
    Busy,
    /// The events are handled, and will not be given to a worker again.
    Done,
    /// An earlier event with the same key is not handled.
    OutOfOrder {
        /// Its position.
        before: u64,
    },
    /// The worker no longer has these events.
    LeaseLost,
    /// The event is tried again.
    TriesAgain {
        /// When.
        after_ms: u64,
    },
    /// The event was tried for the last time: its key is parked.
    Parked,
    /// The event was tried for the last time, and is skipped.
    Skipped,
    /// The lease is renewed.
    Renewed {
        /// How long it lasts from now on.
        left_ms: u64,
    },
    /// Events that failed are tried again.
    Resumed {
        /// The number of their keys.
        keys: usize,
    },
    /// The key is not parked, or for another event.
    NotParked,
    /// The group is deleted.
    Deleted,
}

/// An event that a worker gets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Given {
    /// Its key.
    pub key: EventKey,
    /// How often it was tried in vain.
    pub tries: u32,
}
