//! What subscriptions must remember because their brokers do not. It is one document for all.

use std::{collections::BTreeMap, sync::Arc};

use handfast_node_base::platform::context::Context;
use handfast_storage::Collection;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// What one subscription remembers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Note {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<StartNote>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given: Vec<GivenId>,
    /// It has not subscribed at its broker yet, so the broker is right not to know it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_new: bool,
    /// It has had all messages that its broker had at this time. Only noted after a loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_up_to_ms: Option<u64>,
}

/// What `start = "end"` has meant. A broker forgets its consumers when a destination is made again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct StartNote {
    /// The subscription's broker and destination.
    pub origin: String,
    /// An operator removes the group to start a subscription anew.
    pub group_created_at_ms: u64,
    /// As the broker wrote it.
    pub end: String,
}

/// The id that a message without one was given, until it is acknowledged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct GivenId {
    /// A digest of the message.
    pub content: String,
    pub id: String,
    /// The message is handled, and the broker may have had its acknowledgement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_handled: bool,
    /// The broker has had it, and may have lost it in a crash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_acknowledged: bool,
}

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Notes {
    context: Context,
    /// Held from the read of the document to its write.
    changing: Arc<Mutex<()>>,
}

impl Notes {
    pub fn new(context: &Context) -> Self {
        Self { context: context.clone(), changing: Arc::default() }
    }

    /// Changes the note of a subscription, and returns it when it is on disk.
    pub async fn change(
        &self,
        name: &str,
        change: impl FnOnce(&mut Note) + Send + 'static,
    ) -> Result<Note, String> {
        let documents = self.context.storage.documents(Collection::State);
        let (name, changing) = (name.to_owned(), Arc::clone(&self.changing));
        let changed = self.context.tasks.blocking(move || {
            let _changing = changing.lock();
            let text = documents.get(Collection::SUBSCRIPTIONS).map_err(|why| why.to_string())?;
            let all = text.map(|text| serde_json::from_slice(&text)).transpose();
            let mut all: BTreeMap<String, Note> = all
                .map_err(|why| format!("the document `subscriptions` is damaged: {why}"))?
                .unwrap_or_default();
            let mut note = all.remove(&name).unwrap_or_default();
            let before = note.clone();
            change(&mut note);
            if note != before {
                all.insert(name, note.clone());
                let text = serde_json::to_vec(&all).expect("its keys are texts");
                documents.put(Collection::SUBSCRIPTIONS, &text).map_err(|why| why.to_string())?;
            }
            Ok(note)
        });
        changed.await.ok_or("the node is stopping")?
    }

    pub async fn read(&self, name: &str) -> Result<Note, String> {
        self.change(name, |_| ()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_of_format_1_is_read_whole() {
        let stored = concat!(
            r#"{"a":{"start":{"origin":"/bus/in","group_created_at_ms":7,"end":"e 3"}},"#,
            r#""b":{"given":[{"content":"c","id":"1"},"#,
            r#"{"content":"c","id":"2","is_handled":true,"is_acknowledged":true}]}}"#
        );
        let read: BTreeMap<String, Note> = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), stored);
    }
}
