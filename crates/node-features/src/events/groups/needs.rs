//! Tells which stored events a consumer group has yet to handle.
//!
//! Retention rules keep those events, and a subscription lets no message overtake them.

use std::{ops::ControlFlow, sync::Arc};

use handfast_core::group::{Consumers, Group, Saved, Settings};
use handfast_events::{
    NodeStore,
    query::Filter,
    store::{From, Position, ReadError, Version},
};
use handfast_node_base::{
    config::subscription_store::SubscriptionStore,
    platform::partition_host::{NotAsked, Partition},
    problem::Problem,
};

use super::{Groups, keys};
use crate::events::reading::pages::version_after;

/// Most events that are read at once.
const PAGE: usize = 1_000;

/// How far all groups were at one moment. A group never goes back, so they need no more later.
pub(crate) struct Needs(Vec<Progress>);

/// How far one group is.
struct Progress {
    settings: Settings,
    filter: Filter,
    saved: Saved,
    /// It has handled all events up to here, also those of parked keys.
    handled_to: Position,
}

impl Progress {
    fn new(settings: Settings, saved: Saved) -> Self {
        let handled_to = saved.behind.values().map(|it| it.after).fold(saved.position, u64::min);
        Self { filter: keys::filter(&settings, None), settings, saved, handled_to }
    }

    /// The first version of a stream that the group needs, or `before` if that is lower.
    fn first_needed(
        &self,
        store: &dyn NodeStore,
        stream: &str,
        before: Version,
    ) -> Result<Version, ReadError> {
        let handled_to = match (&self.settings.key_tag, self.saved.behind.get(stream)) {
            (Some(_), _) => self.handled_to,
            (None, behind) => behind.map_or(self.saved.position, |behind| behind.after),
        };
        let mut next = version_after(store, stream, handled_to)?;
        if self.holds_parts(stream) {
            // Only the held message names its parts, so they stay while any message is open.
            let is_open = !self.saved.behind.is_empty()
                || has_event(store, &self.filter, self.saved.position, store.last_position())?;
            return Ok(if is_open { 0 } else { next.min(before) });
        }
        while next < before {
            let (from, mut is_needed) = (next, false);
            store.read_stream(stream, From::Up(from), PAGE, &mut |event| {
                is_needed = self.filter.query.finds(event.event_type, &event.tags)
                    && !self.saved.is_handled(&keys::key(&self.settings, &event), event.position);
                next = event.version + u64::from(!is_needed);
                if is_needed { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if is_needed || next == from {
                break;
            }
        }
        Ok(next.min(before))
    }

    fn holds_parts(&self, stream: &str) -> bool {
        SubscriptionStore::is_held_stream(&self.settings.prefix)
            && stream.ends_with(SubscriptionStore::PARTS_SUFFIX)
    }
}

impl Needs {
    /// The first version of a stream that any group needs, or `before` if that is lower.
    pub(crate) fn first_needed(
        &self,
        store: &dyn NodeStore,
        stream: &str,
        before: Version,
    ) -> Result<Version, ReadError> {
        let mut readers = self.0.iter().filter(|group| stream.starts_with(&group.filter.prefix));
        readers.try_fold(before, |before, group| group.first_needed(store, stream, before))
    }
}

/// Whether the filter finds an event after one position, and up to another.
fn has_event(
    store: &dyn NodeStore,
    filter: &Filter,
    mut after: Position,
    to: Position,
) -> Result<bool, ReadError> {
    let mut first = None;
    while first.is_none() && after < to {
        after = store.read(after, filter, 1, &mut |event| {
            first = Some(event.position);
            ControlFlow::Break(())
        })?;
    }
    Ok(first.is_some_and(|first| first <= to))
}

impl Groups {
    /// What the groups need now. A subscription without a group needs all of its events.
    pub(crate) async fn needs(&self) -> Result<Needs, Problem> {
        let mut without_group = self.0.sources.lock().clone();
        let all = move |partition: &mut Partition<Consumers>| {
            let mut all = Vec::new();
            for (name, saved, _) in partition.machines() {
                let Some(Group { settings, .. }) = saved.group.as_deref() else { continue };
                without_group.remove(&**name);
                all.push(Progress::new(settings.clone(), saved.clone()));
            }
            all.extend(without_group.into_values().map(|it| Progress::new(it, Saved::default())));
            Needs(all)
        };
        Ok(self.0.machines.visit(all).await.map_err(NotAsked::from)?)
    }

    /// Whether a subscription's source has an event up to this position.
    pub async fn has_history(&self, name: &str, to: Position) -> Result<bool, Problem> {
        let filter = self.0.sources.lock().get(name).map(|source| keys::filter(source, None));
        let Some(filter) = filter else { return Ok(false) };
        Ok(self.0.events.with_store(move |store| has_event(store, &filter, 0, to)).await??)
    }

    /// Whether a group whose keys are streams has yet to handle the last event of this one.
    pub async fn has_unhandled(&self, name: &str, stream: &str) -> Result<bool, Problem> {
        let (name, stream) = (Arc::<str>::from(name), Arc::<str>::from(stream));
        let to_read = Arc::clone(&stream);
        let last = self.0.events.read_page(move |store| {
            let mut last = None;
            store.read_stream(&to_read, From::Down(Version::MAX), 1, &mut |event| {
                last = Some(event.position);
                ControlFlow::Break(())
            })?;
            Ok::<_, ReadError>(last)
        });
        let Some(last) = last.await?? else { return Ok(false) };
        let is_unhandled = move |partition: &mut Partition<Consumers>| {
            partition.machine(&name).is_none_or(|(saved, _)| !saved.is_handled(&stream, last))
        };
        Ok(self.0.machines.visit(is_unhandled).await.map_err(NotAsked::from)?)
    }
}
