//! The requests that close a stream, delete its events before a version ("cut"), or delete all of
//! them.
//!
//! Each can have an expected version and a fencing token as conditions. A deletion also removes the
//! stream's snapshot, and reports the stream to the node, so that copies of the events are erased
//! too.

use handfast_events::{
    NodeStore,
    store::{
        Append, Change, Check, Command, Conflict, Expect, Found, From, Part, Refusal, Version,
    },
};
use handfast_node_base::problem::{
    Problem, codes,
    events::{AppendParts, refused, stream_state},
};
use handfast_wire as wire;

use crate::events::{Events, checks, reading::pages::no_such_stream};

impl Events {
    /// Closes a stream: it takes no more events.
    ///
    /// # Errors
    /// The stream is not as expected, or the store could not write.
    pub async fn close_stream(
        &self,
        name: &str,
        only_if: wire::ChangeStream,
        by: &str,
    ) -> Result<wire::StreamState, Problem> {
        self.scope().check_name("stream", name)?;
        self.check_active().await?;
        if name == wire::FORGOTTEN_STREAM {
            return Err(Problem::new(&codes::BAD_EVENTS, "the node itself appends to this stream"));
        }
        change(self, by, Change::Close { stream: name.into() }, only_if).await
    }

    /// Deletes the events of a stream before a version.
    ///
    /// # Errors
    /// As for [`Events::close_stream`].
    pub async fn cut_stream(
        &self,
        name: &str,
        cut: wire::CutStream,
        by: &str,
    ) -> Result<wire::StreamState, Problem> {
        self.check_active().await?;
        let wire::CutStream { before, expect, fence } = cut;
        let only_if = wire::ChangeStream { expect, fence };
        change(self, by, Change::Cut { stream: name.into(), before }, only_if).await
    }

    /// Deletes all events of a stream.
    ///
    /// # Errors
    /// As for [`Events::close_stream`].
    pub async fn delete_stream(
        &self,
        name: &str,
        only_if: wire::ChangeStream,
        by: &str,
    ) -> Result<wire::StreamState, Problem> {
        self.check_active().await?;
        change(self, by, Change::Cut { stream: name.into(), before: Version::MAX }, only_if).await
    }
}

/// Changes a stream that is as expected, and returns its new state.
async fn change(
    events: &Events,
    by: &str,
    change: Change,
    wire::ChangeStream { expect, fence }: wire::ChangeStream,
) -> Result<wire::StreamState, Problem> {
    events.scope().check_name("stream", change.stream())?;
    events.scope().check_fence_lock(fence.as_ref())?;
    let name = change.stream().to_owned();
    let what = format!("{change:?}");
    let deletes = matches!(change, Change::Cut { .. });
    let expect = expect.map(checks::expect);
    let checks = expect.map(|expect| Check::Stream { stream: name.clone(), expect });
    let fence = fence.map(|wire::Fence { lock, token }| Check::Fence { lock, token });
    let checks = Vec::from_iter(checks.into_iter().chain(fence));
    let parts = AppendParts::new(0, &checks, &[]);
    let append = Append { checks, events: Vec::new(), changes: vec![change] };
    match events.carry_out(Command::Append(append)).await {
        Ok(_) => tracing::info!(what, by, "a stream was changed"),
        Err(Refusal::Conflict(conflicts)) if deletes && is_deleted(&conflicts, expect) => {}
        Err(Refusal::Conflict(conflicts)) => return Err(unchanged(&name, conflicts, &parts)),
        Err(refusal) => return Err(refused(refusal, &parts)),
    }
    if deletes {
        events.report_deletion(&name).await;
    }
    let found = name.clone();
    let read = move |owner: &Events, store: &dyn NodeStore| {
        // The snapshot was computed from the deleted events.
        if deletes && let Err(error) = owner.snapshots().remove(&found) {
            tracing::warn!(%error, stream = found, "a snapshot was not removed");
        }
        store.read_stream(&found, From::Up(1), 0, &mut |_| unreachable!("it reads no events"))
    };
    let state = events.blocking(read).await.map_err(|closed| closed.to_string());
    // Neither `events_unreadable` nor `stopping`, which tell callers that nothing has changed.
    let state = state.and_then(|read| read.map_err(|why| why.to_string())).map_err(|why| {
        Problem::new(&codes::NOT_WRITTEN, format!("the stream was changed, but then: {why}"))
            .cure("Repeat the request to get the state of the stream.")
    })?;
    Ok(stream_state(name, state))
}

/// Why a stream was not changed.
fn unchanged(name: &str, mut conflicts: Vec<Conflict>, parts: &AppendParts) -> Problem {
    // The stream is too short for the change: this is its last version.
    let too_short = |one: &Conflict| match (one.part, &one.found) {
        (Part::Change(_), Found::Stream(stream)) => Some(stream.last),
        _ => None,
    };
    let last = conflicts.iter().find_map(too_short);
    conflicts.retain(|one| too_short(one).is_none());
    match last {
        Some(0) => no_such_stream(name),
        Some(last) if conflicts.is_empty() => {
            let detail =
                format!("`before` is beyond stream `{name}`, which ends at version {last}");
            Problem::new(&codes::BAD_EVENTS, detail)
                .cure("Give a version of the stream, not a position. To delete all, use `delete`.")
        }
        _ => refused(Refusal::Conflict(conflicts), parts),
    }
}

/// Whether only the expectation fails, and only because the events are deleted. Then the request
/// was sent again, since its answer was lost.
fn is_deleted(conflicts: &[Conflict], expect: Option<Expect>) -> bool {
    let [Conflict { part: Part::Check(_), found: Found::Stream(stream) }] = conflicts else {
        return false;
    };
    let was_expected = match expect {
        Some(Expect::Version(version)) => version == stream.last,
        expect => expect == Some(Expect::Exists),
    };
    was_expected && !stream.has_events() && stream.last > 0
}
