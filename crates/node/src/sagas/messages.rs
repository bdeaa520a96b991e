//! The messages of sagas: their destinations, and what caused them.

use handfast_core::{plan::Call, work::Work};
use handfast_saga::messages_of;
use handfast_wire::{Message, SagaDefinition};

use crate::coordinator::{Begin, Coordinator};

/// A longer id is not passed on: it would be stored with every message of the run.
const ID_BYTES_MAX: usize = 1024;

/// What has caused a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caused {
    /// What all messages about the same matter share.
    pub(crate) correlationid: Option<String>,
    /// The id of the message that started the run.
    pub(crate) causationid: Option<String>,
}

impl Caused {
    /// Gives both ids to each message of a run that has none of its own.
    pub(super) fn pass_on(&self, definition: &SagaDefinition, begin: &mut Begin) {
        for (written, branch) in definition.branches.iter().zip(&mut begin.branches) {
            let Work::Calls(calls) = &mut branch.planned.work else { continue };
            for (field, message) in messages_of(written) {
                let call = if field == "undo" { calls.undo.as_mut() } else { Some(&mut calls.act) };
                call.into_iter().for_each(|call| self.add_to(message, call));
            }
        }
    }

    fn add_to(&self, message: &Message, call: &mut Call) {
        for (name, own, id) in [
            ("correlationid", &message.correlationid, &self.correlationid),
            ("causationid", &message.causationid, &self.causationid),
        ] {
            let fits = |id: &&str| own.is_none() && (1..=ID_BYTES_MAX).contains(&id.len());
            let Some(id) = id.as_deref().filter(fits) else { continue };
            // It comes from outside. With its braces escaped, it cannot be taken for a template.
            let id = serde_json::Value::from(id).to_string().replace('{', "\\u007b");
            call.body.insert_str(1, &format!("\"{name}\":{id},"));
        }
    }
}

/// Lets the checks of brokers look at the destinations that a saga names without templates.
pub(super) fn name_destinations(coordinator: &Coordinator, definition: &SagaDefinition) {
    for branch in &definition.branches {
        let named = messages_of(branch).filter_map(|(_, message)| message.to.clone());
        coordinator.name_destinations(&branch.resource, named.filter(|to| !to.contains("{{")));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::template::{EVENT_TYPE, render};

    #[test]
    fn an_id_from_outside_is_no_template_and_replaces_none() {
        let id = "{{input.secret}} \\{{\"";
        let caused = Caused { correlationid: Some(id.into()), causationid: Some("cause".into()) };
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
