//! Checks the items of an import, for every engine alike.

use std::{
    collections::HashSet,
    time::{SystemTime, UNIX_EPOCH},
};

use handfast_log::{LogError, sqlite::ACCEPTED_LOSS, transfer::Gap};

use super::EventItem;
use crate::{
    limits::{self, EVENTS_MAX, PREPARED_MAX},
    record::CONTENT_BYTES,
    store::{Position, Version},
};

/// Positions and versions fit into a signed number, with room to go on.
const NUMBER_MAX: u64 = 1 << 62;

/// Checks that items are [in order](super) and within the [limits](crate::limits).
///
/// It does not compare the items of a stream, or of a name, with each other: that would need memory
/// for each name.
#[derive(Debug, Default)]
pub struct Order {
    head: Option<(Position, u64)>,
    /// The position and the time of the last item that had them.
    last: (Position, u64),
    prepared: HashSet<String>,
    count: u64,
}

impl Order {
    /// Checks the next item.
    ///
    /// # Errors
    /// [`LogError::Unusable`] names the item and what is wrong with it.
    pub fn check(&mut self, item: &EventItem) -> Result<(), LogError> {
        self.count += 1;
        let checked = self.check_place(item).and_then(|()| check_limits(item));
        checked.map_err(|why| unusable(format!("item {}: {why}", self.count)))
    }

    /// Checks that no event is missing at the end. After a loss it returns an
    /// [`EventItem::Skipped`], which the engine must store as the last item.
    ///
    /// # Errors
    /// [`LogError::Unusable`] if the items do not end where their head says.
    pub fn finish(&self, gap: Gap) -> Result<Option<EventItem>, LogError> {
        let (last, at_ms) = self.head.ok_or_else(|| unusable("it has no items".into()))?;
        if self.last != (last, at_ms) {
            let (found, found_ms) = self.last;
            return Err(unusable(format!(
                "it ends with position {found} at time {found_ms}, but its head says {last} at \
                 {at_ms}"
            )));
        }
        // No store has had more events than there were milliseconds.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let position = (last + ACCEPTED_LOSS).max(now.as_millis() as u64);
        Ok((gap == Gap::Lost).then_some(EventItem::Skipped { position, at_ms }))
    }

    fn check_place(&mut self, item: &EventItem) -> Result<(), String> {
        let end = match (item, self.head) {
            (EventItem::Head { last, at_ms }, None) => self.head.insert((*last, *at_ms)).0,
            (EventItem::Head { .. }, Some(_)) => return Err("it is a second head".into()),
            (_, None) => return Err("it comes before the head".into()),
            (_, Some((end, _))) => end,
        };
        if let Some(place) = item.place() {
            let (position, before) = (place.0, self.last.0);
            if position <= before || position > end {
                return Err(format!("position {position} is not after {before} and up to {end}"));
            }
            self.last = place;
        }
        if let EventItem::Prepared { branch, .. } = item
            && (self.prepared.len() == PREPARED_MAX || !self.prepared.insert(branch.clone()))
        {
            return Err(format!("a branch is prepared twice, or more than {PREPARED_MAX} are"));
        }
        Ok(())
    }
}

fn check_limits(item: &EventItem) -> Result<(), String> {
    let within = |what: &str, number: Version, min: u64, max: u64| match number {
        _ if (min..=max).contains(&number) => Ok(()),
        _ => Err(format!("{what} is {number}, not from {min} to {max}")),
    };
    let checked = match item {
        EventItem::Head { last, .. } => return within("the last position", *last, 0, NUMBER_MAX),
        EventItem::Event { version, event, .. } => {
            within("the version", *version, 1, NUMBER_MAX)?;
            limits::check_event(event, 0)
        }
        EventItem::Deleted { version, id, .. } => {
            let length = id.as_ref().map_or(0, |id| id.content.len());
            within("the length of the hash", length as u64, 0, CONTENT_BYTES as u64)?;
            return within("the version", *version, 1, NUMBER_MAX);
        }
        EventItem::Skipped { .. } => return Ok(()),
        EventItem::Stream { name, first, .. } => {
            within("the first version", *first, 1, NUMBER_MAX)?;
            limits::name("stream", name)
        }
        EventItem::Fence { lock, .. } => limits::name("lock", lock),
        EventItem::Prepared { branch, append, .. } => {
            limits::name("branch", branch).and(limits::check_append(append))
        }
        EventItem::Committed { branch, versions, .. } => {
            within("the number of events", versions.len() as u64, 0, EVENTS_MAX as u64)?;
            limits::name("branch", branch)
        }
        EventItem::RolledBack { branch } => limits::name("branch", branch),
    };
    checked.map(drop).map_err(|invalid| invalid.to_string())
}

fn unusable(cause: String) -> LogError {
    let (location, cure) = ("the copy of an event store".into(), "Take another copy.".into());
    LogError::Unusable { location, cause, cure }
}
