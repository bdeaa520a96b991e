//! Checks that a request to the event store names only streams, subjects and locks within the
//! token's scope. Otherwise one team could write to the streams of another, or hold up its appends.
//! The event store calls these checks for an append, and `text.rs` for the branches of a
//! transaction.

use handfast_wire::{self as wire, EventCheck};

use super::Scope;
use crate::problem::Problem;

impl Scope {
    /// Checks the streams, subjects and lock that an append names. Its queries need no check,
    /// because they find only the events that the token sees.
    pub fn check_appended(&self, append: &wire::AppendEvents) -> Result<(), Problem> {
        if self.prefixes().is_none() {
            return Ok(());
        }
        for (index, event) in append.events.iter().enumerate() {
            self.check_name(&format!("events[{index}].stream"), &event.stream)?;
            for subject in event.personal.keys() {
                self.check_name(&format!("events[{index}].personal"), subject)?;
            }
        }
        for (index, check) in append.checks.iter().enumerate() {
            if let EventCheck::Stream(check) = check {
                self.check_name(&format!("checks[{index}].stream"), &check.stream)?;
            }
        }
        self.check_fence_lock(append.fence.as_ref())
    }

    /// Checks a query that a prepared branch keeps true. That holds up appends to all streams, so
    /// it must find only events with a tag of the token's own.
    ///
    /// # Errors
    /// An alternative has no such tag.
    pub fn check_held_query(&self, field: &str, query: &[wire::EventQuery]) -> Result<(), Problem> {
        let is_own = |item: &wire::EventQuery| item.tags.iter().any(|tag| self.has_name(tag));
        let tag = match query.iter().find(|item| !is_own(item)) {
            Some(item) => item.tags.first().map_or("", String::as_str),
            None if query.is_empty() => "",
            None => return Ok(()),
        };
        self.check_name(&format!("{field}.tags"), tag).map_err(|problem| {
            problem.or_cure("In a transaction, each query needs such a tag: it locks all streams.")
        })
    }

    /// Refuses a fence whose lock is outside the scope.
    pub fn check_fence_lock(&self, fence: Option<&wire::Fence>) -> Result<(), Problem> {
        fence.map_or(Ok(()), |fence| self.check_name("fence.lock", &fence.lock))
    }
}
