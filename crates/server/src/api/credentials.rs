//! Keeps credentials in headers out of responses, whatever the caller's role.

use std::collections::BTreeMap;

use handfast_client::wire;
use handfast_participants::http::is_credential_header;

use crate::http::{Problem, codes::Code};

const HIDDEN: &str = "(hidden)";

type Headers = BTreeMap<String, String>;

/// What has headers that users have written or stored.
pub(super) trait HasHeaders: Sized {
    fn headers(&mut self) -> Vec<&mut Headers>;

    fn without_credentials(mut self) -> Self {
        for (name, value) in self.headers().into_iter().flatten() {
            if is_credential(name, value) {
                HIDDEN.clone_into(value);
            }
        }
        self
    }

    /// Refuses a definition that was read from a node, and so has lost a credential.
    fn check_complete(&mut self, code: &Code) -> Result<(), Problem> {
        let mut all = self.headers().into_iter().flatten();
        let Some((name, _)) = all.find(|(_, value)| *value == HIDDEN) else { return Ok(()) };
        let detail = format!("the header `{name}` is `{HIDDEN}`: a node shows no credentials");
        let cure = "Send the definition from its file, or move the header to the resource's \
                    setting `headers_file`.";
        Err(Problem::new(code, detail).cure(cure))
    }
}

impl HasHeaders for wire::SagaDefinition {
    fn headers(&mut self) -> Vec<&mut Headers> {
        let mut all = Vec::new();
        for branch in &mut self.branches {
            let wire::Branch { act, undo, attempt, confirm, cancel, message, .. } = branch;
            for call in [act, undo, attempt, confirm, cancel].into_iter().flatten() {
                all.push(&mut call.headers);
                all.extend(call.message.as_mut().map(|message| &mut message.headers));
            }
            all.extend(message.as_mut().map(|message| &mut message.headers));
        }
        all
    }
}

impl HasHeaders for wire::Saga {
    fn headers(&mut self) -> Vec<&mut Headers> {
        self.definition.headers()
    }
}

impl HasHeaders for wire::FlowDefinition {
    fn headers(&mut self) -> Vec<&mut Headers> {
        let message = self.on_overdue.as_mut().and_then(|action| action.message.as_mut());
        Vec::from_iter(message.map(|message| &mut message.headers))
    }
}

impl HasHeaders for wire::Flow {
    fn headers(&mut self) -> Vec<&mut Headers> {
        self.definition.headers()
    }
}

impl HasHeaders for wire::FlowList {
    fn headers(&mut self) -> Vec<&mut Headers> {
        self.flows.iter_mut().flat_map(HasHeaders::headers).collect()
    }
}

/// Only a repeated request gets the response as it was stored.
impl HasHeaders for wire::IdempotencyKey {
    fn headers(&mut self) -> Vec<&mut Headers> {
        Vec::from_iter(self.response.as_mut().map(|response| &mut response.headers))
    }
}

fn is_credential(name: &str, value: &str) -> bool {
    // What a template puts in is no part of the definition.
    let mut parts = value.split("{{");
    let first = parts.next().unwrap_or_default();
    let literal: String =
        parts.map(|it| it.split_once("}}").map_or(it, |(_, rest)| rest)).collect();
    is_credential_header(name, &format!("{first}{literal}"))
}

#[cfg(test)]
#[test]
fn credentials_are_told_by_name_or_by_look() {
    for (name, value, is_hidden) in [
        ("Authorization", "Bearer abc", true),
        ("Authorization", "Bearer {{login.token}}", false),
        ("X-Api-Key", "k", true),
        ("X-Api-Key", "live-{{input.team}}", true),
        ("X-Api-Key", "{{input.key}}", false),
        ("set-cookie", "a=b; HttpOnly", true),
        ("X-Session-Id", "17", true),
        ("X-Acme", "Basic YTpi", true),
        ("X-Acme", "live_4eC39HqLyjWDarjtT1zdp7dc", true),
        ("X-Acme", "OrderPlaced", false),
        ("Idempotency-Key", "order-{{input.id}}", false),
        ("ETag", "\"33a64df551425fcc55e4d42a148795d9f25f89d4\"", false),
        ("Content-Type", "application/json", false),
    ] {
        assert_eq!(is_credential(name, value), is_hidden, "{name}: {value}");
    }
}
