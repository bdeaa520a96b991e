//! The messages of sagas: their destinations, and what caused them.

use std::collections::BTreeMap;

use handfast_core::{plan::Call, work::Work};
use handfast_node_coordinator::{Begin, Coordinator, next_try::TryStarter};
use handfast_node_features::events::BranchWork;
use handfast_saga::messages_of;
use handfast_wire::{Message, RawJson, SagaDefinition, template::constant};
use serde_json::value::RawValue;

/// A longer id is not passed on: it would be stored with every message of the run.
const ID_BYTES_MAX: usize = 1024;

/// The message or event that has caused a run.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Caused {
    /// What all messages about the same matter share.
    pub(crate) correlationid: Option<String>,
    /// The id of the message that started the run.
    pub(crate) causationid: Option<String>,
    /// It counts only with a `causationid`. A node of an earlier release sends none.
    #[serde(default)]
    pub(crate) starter: TryStarter,
}

impl Caused {
    /// Gives both ids to each message and event of a run that has none of its own.
    pub(super) fn pass_on(&self, definition: &SagaDefinition, begin: &mut Begin) {
        if self.correlationid.is_none() && self.causationid.is_none() {
            return;
        }
        for (written, branch) in definition.branches.iter().zip(&mut begin.branches) {
            if let Work::Events(append) = &mut branch.planned.work {
                self.add_to_events(append);
            }
            let Work::Calls(calls) = &mut branch.planned.work else { continue };
            for (field, message) in messages_of(written) {
                let call = if field == "undo" { calls.undo.as_mut() } else { Some(&mut calls.act) };
                call.into_iter().for_each(|call| self.add_to(message, call));
            }
        }
    }

    fn add_to(&self, message: &Message, call: &mut Call) {
        for field in self.fields(message.correlationid.is_some(), message.causationid.is_some()) {
            call.body.insert_str(1, &format!("{field},"));
        }
    }

    fn add_to_events(&self, append: &mut String) {
        let Ok(mut read) = serde_json::from_str::<BranchWork>(append) else { return };
        for event in &mut read.events {
            if let Some(metadata) = self.with_ids(&event.metadata) {
                event.metadata = metadata;
            }
        }
        *append = serde_json::to_string(&read).expect("its keys are texts");
    }

    /// `None` if the metadata is no object. What it has stays as it was written.
    fn with_ids(&self, metadata: &RawJson) -> Option<RawJson> {
        let text = if metadata.is_null() { "{}" } else { metadata.text() };
        let own: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
        let added = self.fields(own.contains_key("correlationid"), own.contains_key("causationid"));
        let comma = if own.is_empty() || added.is_empty() { "" } else { "," };
        format!("{{{}{comma}{}", added.join(","), text.strip_prefix('{')?).try_into().ok()
    }

    /// The ids that are lacking, as fields of a JSON object.
    fn fields(&self, has_correlationid: bool, has_causationid: bool) -> Vec<String> {
        let field = |(name, has_own, id): (&str, bool, &Option<String>)| {
            let id =
                id.as_deref().filter(|id| !has_own && (1..=ID_BYTES_MAX).contains(&id.len()))?;
            // It comes from outside. With its braces escaped, it cannot be taken for a template.
            let id = serde_json::Value::from(id).to_string().replace('{', "\\u007b");
            Some(format!("\"{name}\":{id}"))
        };
        let ids = [
            ("correlationid", has_correlationid, &self.correlationid),
            ("causationid", has_causationid, &self.causationid),
        ];
        ids.into_iter().filter_map(field).collect()
    }
}

/// Lets the checks of brokers look at the destinations that a saga names without templates.
pub(super) fn name_destinations(coordinator: &Coordinator, definition: &SagaDefinition) {
    for branch in &definition.branches {
        let named = messages_of(branch).filter_map(|(_, message)| constant(message.to.as_ref()?));
        coordinator.participants().name_destinations(&branch.resource, named);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use handfast_node_base::template::{EVENT_TYPE, fill_events, render};

    #[test]
    fn events_get_the_ids_that_their_metadata_lacks() {
        let id = "{{input.n}}";
        let caused = Caused {
            correlationid: Some(id.into()),
            causationid: Some("cause".into()),
            ..Caused::default()
        };
        let both = json!({"correlationid": id, "causationid": "cause"});
        let own = json!({"correlationid": 1, "causationid": 2});
        for (metadata, wanted) in [
            (json!(null), both.clone()),
            (json!({}), both),
            (json!({"causationid": id}), json!({"correlationid": id, "causationid": 2})),
            (own.clone(), own),
            (json!([1]), json!([1])),
        ] {
            let event = json!({"stream": "s", "type": "T", "metadata": metadata});
            let mut append = json!({"events": [event]}).to_string();
            caused.add_to_events(&mut append);
            let mut events = serde_json::from_str::<BranchWork>(&append).unwrap().events;
            fill_events(&mut events, r#"{"n": 2}"#, &[]).unwrap();
            assert_eq!(events[0].metadata.read::<Value>().unwrap(), wanted);
        }
    }

    #[test]
    fn an_id_from_outside_is_no_template_and_replaces_none() {
        let id = "{{input.secret}} \\{{\"";
        let caused = Caused {
            correlationid: Some(id.into()),
            causationid: Some("cause".into()),
            ..Caused::default()
        };
        let own = Message { causationid: Some("own".into()), ..Message::default() };
        let body = json!({"causationid": "own", "data": "{{input.n}}"}).to_string();
        let headers = vec![("content-type".into(), EVENT_TYPE.into())];
        let mut call = Call { headers, body, ..Call::default() };
        caused.add_to(&own, &mut call);
        assert!(!call.body.contains("\"cause\""));
        let sent = render(&call, r#"{"secret": 1, "n": 2}"#, &[]).unwrap().body;
        let wanted = json!({"correlationid": id, "causationid": "own", "data": 2});
        assert_eq!(serde_json::from_str::<Value>(&sent).unwrap(), wanted);
    }
}
