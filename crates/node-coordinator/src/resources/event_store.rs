//! Makes the node's event store the built-in resource `events`, so that a transaction can append
//! events atomically with its other branches. In a spread cluster only the *owner* (leader) has the
//! event store, and the *shares* (the partitions that run transactions) reach it by remote calls.
//! This file creates the resource for both cases, and serves those calls at the owner.

use std::{sync::Arc, time::Duration};

use handfast_core::id::Cluster;
use handfast_node_base::{
    platform::cluster::node_calls::Call,
    problem::{Problem, codes},
};
use handfast_node_features::events::{
    AskEvents, ChangeEvents, EVENTS, EventStore, Events, RemoteStore,
};
use handfast_participants::Participant;

use super::{
    NewResource, Resources,
    resource::{MessageReceiver, Resource},
};

/// How many deliveries run at once, and how long each may take. They share the store's syncs.
const CALLS: (usize, Duration) = (256, Duration::from_secs(10));

impl NewResource {
    /// The event store of this node.
    pub(crate) fn event_store(events: Events, cluster: Cluster) -> Self {
        let store = EventStore::new(events.clone(), cluster);
        Self::of_store(Arc::new(store), MessageReceiver::Store(events))
    }

    /// The event store of the owner, for a share.
    pub(crate) fn remote_event_store(store: RemoteStore) -> Self {
        Self::of_store(Arc::new(store.clone()), MessageReceiver::RemoteStore(store))
    }

    fn of_store(participant: Arc<dyn Participant>, receiver: MessageReceiver) -> Self {
        Self { receiver: Some(receiver), ..Self::of(EVENTS.into(), participant, CALLS) }
    }
}

impl Resources {
    /// At the owner: carries out a change of the event store that a share has sent.
    pub(crate) async fn change_events(
        &self,
        change: ChangeEvents,
    ) -> Result<<ChangeEvents as Call>::Response, Problem> {
        let (resource, events) = self.own_store()?;
        // A hand-over waits for it, so that its answer is not lost.
        let _working = resource.working();
        change.at((events, &resource.participant)).await
    }

    /// At the owner: answers a share's query to the event store.
    pub(crate) async fn ask_events(
        &self,
        question: AskEvents,
    ) -> Result<<AskEvents as Call>::Response, Problem> {
        let (resource, events) = self.own_store()?;
        question.at((events, &resource.participant)).await
    }

    /// The event store, if this node has it and no resource of the same name hides it.
    pub(crate) fn own_store(&self) -> Result<(&Resource, &Events), Problem> {
        match self.get(EVENTS).map(|it| (it, &it.receiver)) {
            Some((resource, Some(MessageReceiver::Store(events)))) => Ok((resource, events)),
            _ => {
                let detail = format!("at the owner, the resource `{EVENTS}` hides the event store");
                let cure = "Give all nodes the same resources.";
                Err(Problem::new(&codes::NO_SUCH_RESOURCE, detail).cure(cure))
            }
        }
    }
}
