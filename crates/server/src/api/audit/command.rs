//! Which requests are commands of an operator, and what their entries say.

use axum::{
    extract::Query,
    http::{HeaderMap, Method, request::Parts},
};
use handfast_client::wire::{AuditEntry, header};
use handfast_core::{id::check_name, limits::REASON_BYTES_MAX};
use serde_json::Value;

use crate::http::{
    Problem,
    auth::{Auth, CONSOLE, Role},
    codes,
    door::{Access, Way},
};

/// The verbs of the role `write` that people give, too.
const SHARED: [&str; 6] = ["abort", "cancel", "commit", "signal", "reply", "close"];
/// Those of them that are listed for every token of the role `operate`.
const ALWAYS: [&str; 2] = ["abort", "cancel"];
/// The commands that may be needed to make the trail writable again, or to save the data.
const REPAIRS: [&str; 11] = [
    "GET /v1/backup",
    "POST /v1/cluster:handover",
    "POST /v1/config:reload",
    "POST /v1/events:reset-clock",
    "POST /v1/events:reset-fence",
    "POST /v1/loss:end",
    "POST /v1/loss:resume",
    "POST /v1/retention:set",
    "POST /v1/streams/{stream}:cut",
    "POST /v1/streams/{stream}:delete",
    "POST /v1/transactions/{gid}:resolve",
];
/// How the commands begin whose handlers obey `dry_run`, in the query and in the body. Any other
/// command is listed whatever it says, so that none can hide behind the word.
const WITH_DRY_RUN: [&str; 2] = ["POST /v1/transactions", "POST /v1/resources/{name}:reconcile"];
/// The fields of a body or a query that are kept. Any other may hold secrets or personal data.
const ARGUMENTS: &str = "after again anyway attempt before branch branch.name by compatibility \
    dry_run filter.after filter.error filter.limit filter.prefix filter.resource filter.saga \
    filter.since_ms filter.state filter.until_ms filter.waiting fresh_key gid key lock max_age_ms \
    max_count name only_keys outcome outlast_barriers position prefix resource saga since_ms step \
    stream token type until version";
/// Longer names and arguments are cut.
const TEXT_BYTES_MAX: usize = 600;
const VERB_BYTES_MAX: usize = 32;

/// A request that is a command of an operator.
pub(super) struct Command {
    pub entry: AuditEntry,
    /// Whether it is carried out even if its entry cannot be written.
    pub is_vital: bool,
}

/// Whether a request on this route can be a command.
pub(super) fn has_commands(way: &Way) -> bool {
    match way.access {
        Access::Role(role) => role == Role::Operate,
        // Not every route with verbs: a mistyped one would put a lease, which is a secret, on the
        // list.
        Access::Verb(verbs) => verbs.iter().any(|(_, role)| *role == Role::Operate),
        Access::Everybody | Access::Peers(_) => false,
    }
}

impl Command {
    /// `None` for any other request. Nearly all are found to be such without an allocation.
    pub(super) fn of(way: &Way, request: &Parts, role: Role) -> Option<Self> {
        let path = request.uri.path();
        let last = path.rsplit(':').next().unwrap_or_default();
        if !has_commands(way) || way.access.role(path) != Role::Operate && !SHARED.contains(&last) {
            return None;
        }
        let decoded = header::decoded(path).unwrap_or_else(|| path.into());
        let (named, verb) = match way.access {
            Access::Verb(_) => decoded.rsplit_once(':').unwrap_or((&decoded, "")),
            _ => (&*decoded, ""),
        };
        let is_shared = way.access.role(&decoded) != Role::Operate;
        if is_shared && !(role == Role::Operate && is_of_person(verb, request)) {
            return None;
        }
        let mut command = name(&way.method, way.path);
        if !verb.is_empty() {
            command = format!("{command}:{}", cut(verb, VERB_BYTES_MAX));
        }
        let target = way.path.find('{').and_then(|start| named.get(start..));
        // A token of a lower role could do the same without an entry.
        let is_vital = is_shared || REPAIRS.contains(&&*command);
        let target = cut(target.unwrap_or_default(), TEXT_BYTES_MAX);
        let mut this = Self { entry: AuditEntry { command, target, ..<_>::default() }, is_vital };
        let query = Query::<Vec<(String, String)>>::try_from_uri(&request.uri);
        for (name, value) in query.map(|Query(pairs)| pairs).unwrap_or_default() {
            this.add_argument(&name, &Value::String(value));
        }
        Some(this)
    }

    /// Takes the reason from its header.
    ///
    /// # Errors
    /// It cannot be read, or is too long.
    pub(super) fn read_reason(&mut self, headers: &HeaderMap) -> Result<(), Problem> {
        if headers.contains_key(header::REASON) {
            let text = header::one(headers, header::REASON).ok().and_then(header::decoded);
            let text = text.ok_or_else(|| {
                Problem::new(&codes::BAD_REASON, "the header `Handfast-Reason` cannot be read")
                    .cure("Send it once, as percent-encoded UTF-8: `%` is `%25`.")
            })?;
            self.entry.reason = handfast_node::operator::reason(text)?;
        }
        Ok(())
    }

    /// Takes the reason and the arguments from the body.
    pub(super) fn read_body(&mut self, body: &Value) {
        if let Some(reason) = body["reason"].as_str().filter(|reason| !reason.trim().is_empty()) {
            self.entry.reason = cut(reason, REASON_BYTES_MAX);
        }
        for name in ARGUMENTS.split(' ') {
            self.add_argument(name, name.split('.').fold(body, |value, field| &value[field]));
        }
        self.add_label_names(&body["filter"]["label"]);
    }

    /// The text of a label is often personal data, and must not outlast its run.
    fn add_label_names(&mut self, labels: &Value) {
        let labels = labels.as_array().into_iter().flatten();
        let names = labels.filter_map(|label| Some(label.as_str()?.split_once('=')?.0));
        let names = Vec::from_iter(names.filter(|name| check_name(name).is_ok())).join(",");
        if !names.is_empty() {
            self.entry.arguments.insert("filter.label".into(), cut(&names, TEXT_BYTES_MAX));
        }
    }

    fn add_argument(&mut self, name: &str, value: &Value) {
        let text = match value {
            // The token of a fence is a number. A text may be a bearer token in the wrong place.
            Value::String(text) if name != "token" => cut(text, TEXT_BYTES_MAX),
            Value::Bool(_) | Value::Number(_) => value.to_string(),
            _ => return,
        };
        if ARGUMENTS.split(' ').any(|kept| kept == name) {
            self.entry.arguments.insert(name.into(), text);
        }
    }

    /// Whether it changes nothing. If the query and the body differ, its handler refuses it.
    pub(super) fn is_dry(&self) -> bool {
        self.entry.arguments.get("dry_run").is_some_and(|dry| dry == "true")
            && WITH_DRY_RUN.iter().any(|start| self.entry.command.starts_with(start))
    }
}

/// Without tokens every program has the role `operate`, and must not fill the trail.
fn is_of_person(verb: &str, request: &Parts) -> bool {
    let auth = request.extensions.get::<std::sync::Arc<Auth>>();
    let is_marked = [header::REASON, CONSOLE.as_str()].map(|it| request.headers.contains_key(it));
    SHARED.contains(&verb) && is_marked.contains(&true)
        || ALWAYS.contains(&verb) && auth.is_some_and(|auth| auth.has_tokens())
}

/// A route as the documentation names it.
fn name(method: &Method, path: &str) -> String {
    format!("{method} {}", path.replace("{*", "{"))
}

fn cut(text: &str, bytes: usize) -> String {
    let end = (0..=bytes.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text[..end.unwrap_or(0)].into()
}

#[cfg(test)]
#[test]
fn the_named_commands_exist() {
    let all = crate::api::listed();
    let all = Vec::from_iter(all.iter().map(|route| name(&route.method, &route.path)));
    for repair in REPAIRS {
        assert!(all.iter().any(|name| name == repair), "{repair}");
    }
    for start in WITH_DRY_RUN {
        assert!(all.iter().any(|name| name.starts_with(start)), "{start}");
    }
}
