//! The account of a block's calls to other services: it commits only if each one has joined.

use std::collections::BTreeSet;

use hyper::StatusCode;

use super::NotJoined;

/// The calls of one block, by their numbers from 1.
///
/// A response names its call in its branches, or in `Handfast-Joined-Call`. With neither, it counts
/// for any one call that was made before it.
#[derive(Default)]
pub(crate) struct CallAccount {
    /// How many calls have got headers.
    pub count: u32,
    /// Whether the block has ended, so that a further call would be left out.
    pub is_closed: bool,
    /// Whether the block has passed any response to `joined`.
    pub has_response: bool,
    was_ticket_ignored: bool,
    joined: BTreeSet<u32>,
    /// For each `none` that names no call, the number of calls when it came.
    unnamed: Vec<u32>,
    failure: Option<String>,
}

impl CallAccount {
    /// Notes a response that names this call.
    pub fn note_joined(&mut self, number: u32) {
        self.joined.insert(number);
    }

    /// Notes a response with `none` that names no call.
    pub fn note_unnamed(&mut self) {
        self.unnamed.push(self.count);
    }

    /// Notes a response without `Handfast-Joined`. After an error, a repeat can still join.
    pub fn note_not_joined(&mut self, status: StatusCode) {
        // 409 may mean that the headers were used twice, and that only the other request has run.
        if status.is_success() {
            self.was_ticket_ignored = true;
            self.fail(NotJoined.to_string());
        } else if status == StatusCode::CONFLICT || self.first_waiting().is_none() {
            self.fail(format!(
                "a call got {} without `Handfast-Joined`: take new headers for each call",
                status.as_u16()
            ));
        }
    }

    /// No later response makes up for this.
    pub fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }

    /// Whether a missing report may be bad luck. Without any response, or with a success that has
    /// not joined, a program is more likely wrong.
    pub fn may_have_lost_report(&self) -> bool {
        self.has_response && !self.was_ticket_ignored
    }

    /// Why the block must not commit. A call's name is `stem` and its number.
    pub fn missing(&self, stem: &str) -> Option<String> {
        self.failure.clone().or_else(|| {
            Some(format!(
                "the call `{stem}{}` has no response with `Handfast-Joined`: wait for each call \
                 inside the block, pass its response to `joined`, and after a failure retry the \
                 whole block",
                self.first_waiting()?
            ))
        })
    }

    fn first_waiting(&self) -> Option<u32> {
        let mut waiting: Vec<_> = (1..=self.count).filter(|it| !self.joined.contains(it)).collect();
        for count in &self.unnamed {
            if let Some(at) = waiting.iter().rposition(|number| number <= count) {
                waiting.remove(at);
            }
        }
        waiting.first().copied()
    }
}
