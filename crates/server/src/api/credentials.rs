//! Keeps credentials in headers out of responses, whatever the caller's role, and puts them back
//! into a definition that is stored again.

use std::collections::BTreeMap;

use handfast_client::wire;
use handfast_participants::http::is_credential_header;
use handfast_saga::template::{Placeholder, placeholders};

use crate::http::{
    Problem,
    codes::{self, Code},
};

const HIDDEN: &str = "(hidden)";
const SEND_THE_VALUE: &str =
    "Send the header's value, or move the header to the resource's setting `headers_file`.";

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

    fn has_hidden_values(&mut self) -> bool {
        self.headers().into_iter().flatten().any(|(_, value)| value == HIDDEN)
    }
}

/// The place of a call or message in a definition, and where its headers are sent.
#[derive(Clone, Default, PartialEq)]
struct Destination {
    branch: String,
    field: &'static str,
    resource: String,
    /// The method and path of a call, or the path of a message.
    call: String,
    /// The call of a poll, which also gets the headers of its `do`.
    poll: Option<Option<String>>,
    /// The topic, queue or stream of a message.
    to: String,
}

impl Destination {
    /// Whether a change elsewhere in the definition may give one of its templates another value.
    /// A path may name the input and its branch's own output: callers and the service choose those.
    fn may_move(&self) -> bool {
        let is_kept = |it: Placeholder<'_>| {
            it.name().is_some_and(|name| name.root == "input" || name.root == self.branch)
                && matches!(it.expression(), Ok(None))
        };
        let poll = self.poll.as_ref().and_then(Option::as_deref).unwrap_or_default();
        self.to.contains("{{") || !placeholders(&self.call).chain(placeholders(poll)).all(is_kept)
    }
}

type HeadersByDestination<'a> = Vec<(Destination, &'a mut Headers)>;

/// Gives a definition that was read from a node its hidden values back. `stored` is the definition
/// that the caller may read.
pub(super) fn restore_in_saga(
    sent: &mut wire::SagaDefinition,
    stored: Result<wire::Saga, Problem>,
) -> Result<(), Problem> {
    let mut stored = if_found(stored)?.map(|saga| saga.definition).unwrap_or_default();
    let shown = stored.clone().without_credentials();
    let is_unchanged = sent.branches == shown.branches
        && sent.input == shown.input
        && sent.defaults.clone().unwrap_or_default() == shown.defaults.unwrap_or_default();
    restore(headers_of_saga(sent), &headers_of_saga(&mut stored), is_unchanged, &codes::BAD_SAGA)
}

/// As [`restore_in_saga`].
pub(super) fn restore_in_flow(
    sent: &mut wire::FlowDefinition,
    stored: Result<wire::Flow, Problem>,
) -> Result<(), Problem> {
    let mut stored = if_found(stored)?.map(|flow| flow.definition).unwrap_or_default();
    let is_unchanged = *sent == stored.clone().without_credentials();
    restore(headers_of_flow(sent), &headers_of_flow(&mut stored), is_unchanged, &codes::BAD_FLOW)
}

/// Refuses a hidden header that another version has with another value than the restored one:
/// nothing tells from which version the definition was read. Its call may have been edited since,
/// or its branch renamed.
pub(super) fn refuse_ambiguous_values(
    sent: &mut wire::SagaDefinition,
    restored: &mut wire::SagaDefinition,
    other: Result<wire::Saga, Problem>,
) -> Result<(), Problem> {
    let Some(wire::Saga { mut definition, .. }) = if_found(other)? else {
        return Ok(());
    };
    let (version, others) = (definition.version, headers_of_saga(&mut definition));
    let branches = Vec::from_iter(sent.branches.iter().map(|branch| branch.name.clone()));
    for (sent, (place, restored)) in sent.headers().into_iter().zip(headers_of_saga(restored)) {
        let Destination { branch, field, resource, call, .. } = place;
        let has_branch = others.iter().any(|(it, _)| it.branch == branch);
        let is_gone = |it: &Destination| it.resource == resource && !branches.contains(&it.branch);
        let is_renamed = |it: &Destination| is_gone(it) && it.field == field && it.call == call;
        let was_renamed = others.iter().any(|(it, _)| is_renamed(it));
        let others = others.iter().filter(|(it, _)| match (has_branch, was_renamed) {
            (true, _) => it.branch == branch && it.field == field,
            (false, true) => is_renamed(it),
            (false, false) => is_gone(it),
        });
        let others = others.flat_map(|(_, headers)| headers.iter());
        for (name, _) in sent.iter().filter(|(_, value)| *value == HIDDEN) {
            let mut same = others.clone().filter(|(other, _)| other.eq_ignore_ascii_case(name));
            if same.any(|(_, it)| is_credential(name, it) && restored.get(name) != Some(it)) {
                let detail = format!(
                    "the header `{name}` of `{branch}.{field}` is `{HIDDEN}`, and version \
                     {version} has another value for it than the last version"
                );
                return Err(Problem::new(&codes::BAD_SAGA, detail).cure(SEND_THE_VALUE));
            }
        }
    }
    Ok(())
}

/// Refuses a branch that was copied from a definition as it is shown: its service would get the
/// placeholder for a credential.
pub(super) fn refuse_hidden_values(branch: &wire::Branch) -> Result<(), Problem> {
    let wire::Branch { act, undo, attempt, confirm, cancel, message, .. } = branch;
    let calls = [act, undo, attempt, confirm, cancel].map(Option::as_ref);
    refuse_hidden_in(&calls, message.as_ref()).map_err(|problem| problem.branch(&branch.name))
}

/// As [`refuse_hidden_values`], for any calls.
pub(super) fn refuse_hidden_in(
    calls: &[Option<&wire::Call>],
    message: Option<&wire::Message>,
) -> Result<(), Problem> {
    let calls = calls.iter().flatten();
    let messages = calls.clone().filter_map(|call| call.message.as_deref()).chain(message);
    let mut headers = calls.map(|it| &it.headers).chain(messages.map(|it| &it.headers)).flatten();
    let Some((name, _)) = headers.find(|(_, value)| *value == HIDDEN) else { return Ok(()) };
    let detail = format!("the header `{name}` is `{HIDDEN}`, which only stands for a credential");
    Err(Problem::new(&codes::BAD_CALL, detail).cure(SEND_THE_VALUE))
}

fn if_found<T>(stored: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match stored {
        Err(problem) if problem.wire().status == 404 => Ok(None),
        stored => stored.map(Some),
    }
}

fn restore(
    sent: HeadersByDestination<'_>,
    stored: &HeadersByDestination<'_>,
    is_unchanged: bool,
    code: &Code,
) -> Result<(), Problem> {
    for (destination, headers) in sent {
        let same = stored.iter().find(|(other, _)| *other == destination);
        let same = same.filter(|_| is_unchanged || !destination.may_move());
        for (name, value) in headers.iter_mut().filter(|(_, value)| *value == HIDDEN) {
            let kept = same.and_then(|(_, headers)| headers.get(name));
            value.clone_from(kept.ok_or_else(|| not_restored(&destination, name, code))?);
        }
    }
    Ok(())
}

fn not_restored(
    Destination { branch, field, .. }: &Destination,
    name: &str,
    code: &Code,
) -> Problem {
    let detail = format!(
        "the header `{name}` of `{branch}.{field}` is `{HIDDEN}`, and the stored definition has no \
         value for it that is certain to go to the same resource and call"
    );
    Problem::new(code, detail).cure(SEND_THE_VALUE)
}

fn headers_of_saga(definition: &mut wire::SagaDefinition) -> HeadersByDestination<'_> {
    let mut all = Vec::new();
    for branch in &mut definition.branches {
        let wire::Branch { name, resource, poll, message, .. } = branch;
        let place = |field| Destination {
            branch: name.clone(),
            field,
            resource: resource.clone(),
            poll: poll.as_ref().filter(|_| field == "do").map(|poll| poll.call.clone()),
            ..Destination::default()
        };
        all.extend(message.as_mut().map(|it| headers_of_message(place("message"), it)));
        for (field, call) in [
            ("do", &mut branch.act),
            ("undo", &mut branch.undo),
            ("try", &mut branch.attempt),
            ("confirm", &mut branch.confirm),
            ("cancel", &mut branch.cancel),
        ] {
            let Some(wire::Call { call, headers, message, .. }) = call else { continue };
            all.push((Destination { call: call.clone(), ..place(field) }, headers));
            all.extend(message.as_mut().map(|it| headers_of_message(place(field), it)));
        }
    }
    all
}

fn headers_of_flow(definition: &mut wire::FlowDefinition) -> HeadersByDestination<'_> {
    let Some(wire::OnOverdue { resource, message: Some(message), .. }) = &mut definition.on_overdue
    else {
        return Vec::new();
    };
    let (branch, resource) = ("on_overdue".into(), resource.clone().unwrap_or_default());
    let place = Destination { branch, field: "message", resource, ..Destination::default() };
    vec![headers_of_message(place, message)]
}

fn headers_of_message(
    place: Destination,
    message: &mut wire::Message,
) -> (Destination, &mut Headers) {
    let [call, to] = [&message.path, &message.to].map(|it| it.clone().unwrap_or_default());
    (Destination { call, to, ..place }, &mut message.headers)
}

impl HasHeaders for wire::SagaDefinition {
    fn headers(&mut self) -> Vec<&mut Headers> {
        headers_of_saga(self).into_iter().map(|(_, headers)| headers).collect()
    }
}

impl HasHeaders for wire::Saga {
    fn headers(&mut self) -> Vec<&mut Headers> {
        self.definition.headers()
    }
}

impl HasHeaders for wire::FlowDefinition {
    fn headers(&mut self) -> Vec<&mut Headers> {
        headers_of_flow(self).into_iter().map(|(_, headers)| headers).collect()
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
        ("X-Partition-Key", "3f2504e04f8911d39a0c0305", false),
        ("X-Routing-Key", "3f2504e04f8911d39a0c0305", true),
        ("X-Auth-User", "Basic YTpi", true),
    ] {
        assert_eq!(is_credential(name, value), is_hidden, "{name}: {value}");
    }
    let plain = "X-Author X-Authors X-Author-Id X-Authority X-Partition-Key PartitionKey sort_key \
        X-Routing-Key X-Idempotency-Key X-Cache-Key X-Keywords X-Monkey X-Passenger X-Bypass-Cache \
        X-Token-Type X-Auth-User X-Key-Id";
    let secret = "Proxy-Authorization Authentication X-Auth X-OAuth X-AuthCode X-Author-Token \
        apikey X-Key X-Keys api_key2 X-Shopkey X-Pass X-Password X-Passphrase X-CSRFToken \
        JSESSIONID X-Cache-Api-Key X-Order-Secret-Key X-Credentials X-Hub-Signature-256 X-JWT";
    for (names, is_hidden) in [(plain, false), (secret, true)] {
        names.split(' ').for_each(|it| assert_eq!(is_credential(it, "ann"), is_hidden, "{it}"));
    }
}

#[cfg(test)]
#[test]
fn a_hidden_value_is_restored_only_for_its_destination() {
    use serde_json::{Value as Json, json};

    let headers = json!({ "X-Api-Key": "hush" });
    let call = |line: &str| json!({ "call": line, "headers": headers });
    let message = |to: &str| json!({ "type": "t", "to": to, "headers": headers });
    let poll = json!({ "call": "GET /job", "responses": {} });
    let restores = |branch: &Json, pointer: &str, value: Json| {
        let saga = |branch: &Json| {
            let saga = json!({ "name": "s", "version": 1, "branches": [branch] });
            serde_json::from_value::<wire::SagaDefinition>(saga).unwrap()
        };
        let mut changed = branch.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        let stored = wire::Saga::new(saga(branch), vec![], 0);
        let mut sent = saga(&changed).without_credentials();
        restore_in_saga(&mut sent, Ok(stored)).map(|()| assert_eq!(sent, saga(&changed))).is_ok()
    };
    let step = json!({ "name": "a", "resource": "r", "do": call("POST /a"), "undo": "POST /a",
        "poll": poll, "if": "true" });
    let event = |to| json!({ "name": "a", "resource": "r", "message": message(to), "if": "true" });
    let at = |line| json!({ "name": "a", "resource": "r", "do": call(line), "if": "true" });
    let mut polled = step.clone();
    polled["poll"]["call"] = json!("GET /{{b.id}}");
    let command = json!({ "name": "a", "resource": "r", "do": { "message": message("q") } });
    for (branch, pointer, value, is_restored) in [
        (&step, "/if", json!("false"), true),
        (&step, "/name", json!("b"), false),
        (&step, "/resource", json!("other"), false),
        (&step, "/do/call", json!("POST /b"), false),
        (&step, "/do/headers", json!({ "X-Token": "hush" }), false),
        (&step, "/undo", call("POST /a"), false),
        (&step, "/poll/call", json!("GET /other"), false),
        (&polled, "/if", json!("false"), false),
        (&at("POST /{{input.id}}/{{a.id}}"), "/if", json!("false"), true),
        (&at("POST /{{b.id}}"), "/if", json!("true"), true),
        (&at("POST /{{b.id}}"), "/if", json!("false"), false),
        (&at("POST /{{a.id+b.id}}"), "/if", json!("false"), false),
        (&at("POST {{response(b).location}}"), "/if", json!("false"), false),
        (&event("q"), "/if", json!("false"), true),
        (&event("q"), "/message/to", json!("other"), false),
        (&event("{{b.queue}}"), "/if", json!("true"), true),
        (&event("{{b.queue}}"), "/if", json!("false"), false),
        (&command, "/do/message/type", json!("u"), true),
        (&command, "/do/message/to", json!("other"), false),
    ] {
        assert_eq!(restores(branch, pointer, value), is_restored, "{pointer} of {branch}");
    }
}
