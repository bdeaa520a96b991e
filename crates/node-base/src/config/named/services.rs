//! Reads the settings with which Handfast calls an HTTP service that was not written for it.
//!
//! They give the service's rate limit, the meaning of its responses, which headers are secret, and
//! where OAuth 2 tokens are fetched. `named.rs` stores the result with the resource.

use std::time::Duration;

use handfast_core::plan::Responses;
use handfast_participants::{
    http::{HeaderSecrecy, OutboundProxy},
    service::OAuth2Settings,
};
use handfast_saga::responses::{check_rules, rules_in};
use handfast_wire::ResponseRule;

use super::{Layers, secrets};
use crate::config::proxy;

/// What the settings say about calling a service, or the functions of workers.
#[derive(Clone, Default)]
pub struct CallSettings {
    pub(super) oauth2: Option<OAuth2Settings>,
    pub(super) header_secrecy: HeaderSecrecy,
    pub(super) responses: Responses,
    pub(super) interval: Option<Duration>,
    /// Whether a 429 pauses the other calls too. `None` leaves that to `interval`.
    pub pauses_resource: Option<bool>,
    pub(super) has_default_timeout: bool,
    pub(super) proxy: Option<OutboundProxy>,
    /// Only workers have it.
    pub lease: Option<Duration>,
}

impl std::fmt::Debug for CallSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CallSettings").finish_non_exhaustive()
    }
}

/// Reads the settings of the resource `name`, which is a service or must have none of them.
pub(super) fn read(from: &mut Layers, name: &str, is_service: bool) -> CallSettings {
    let key = |field: &str| format!("resources.{name}.{field}");
    let given = |from: &Layers, table: &str| -> Vec<String> {
        let keys = from.given().map(|(given, _)| given.to_owned());
        let is_in = |given: &String| {
            given.strip_prefix(&key(table)).is_some_and(|rest| {
                rest.is_empty() || table.ends_with('.') && !rest.contains('.') && rest != "url"
            })
        };
        keys.filter(is_in).collect()
    };
    if !is_service {
        let of_services =
            ["rate", "pause_on_429", "secret_headers", "public_headers", "responses.", "oauth2."];
        for key in of_services.map(|table| given(from, table)).concat() {
            from.fault(&key, "only a service has this setting: remove it");
        }
        return CallSettings::default();
    }
    let has_oauth2 = !given(from, "oauth2.").is_empty();
    let paused = from.choice(&key("pause_on_429")).filter(|word| word != "auto");
    CallSettings {
        oauth2: has_oauth2.then(|| oauth2(from, name)).flatten(),
        header_secrecy: header_secrecy(from, name),
        responses: responses(from, name),
        interval: from.parsed(&key("rate"), |rate| handfast_saga::limits::interval(rate).map(Some)),
        pauses_resource: paused.map(|word| word == "resource"),
        has_default_timeout: !from.is_given(&key("call_timeout_ms")),
        proxy: proxy::read(from),
        lease: None,
    }
}

/// Reads the settings of the resource `name`, whose calls workers take.
pub(super) fn read_for_workers(from: &mut Layers, name: &str) -> CallSettings {
    let lease = Duration::from_millis(from.number(&format!("resources.{name}.lease_ms")));
    CallSettings { lease: Some(lease), ..read(from, name, false) }
}

fn header_secrecy(from: &mut Layers, name: &str) -> HeaderSecrecy {
    let public_key = format!("resources.{name}.public_headers");
    let secret = header_names(from, &format!("resources.{name}.secret_headers"));
    let public = header_names(from, &public_key);
    if let Some(both) = public.iter().find(|header| secret.contains(header)) {
        from.fault(&public_key, format!("`{both}` is also in `secret_headers`: remove one"));
    }
    HeaderSecrecy { secret, public }
}

fn header_names(from: &mut Layers, key: &str) -> Vec<String> {
    let list = from.text(key).unwrap_or_default();
    let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
    let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    if names.clone().all(|name| name.bytes().all(is_in_name)) {
        return names.map(str::to_ascii_lowercase).collect();
    }
    from.fault(key, "not a list of header names: the values belong in `headers_file`");
    // The likely mistake is a whole header, with its secret.
    from.hide_value_of_last_fault();
    Vec::new()
}

fn responses(from: &mut Layers, name: &str) -> Responses {
    let mut lists: [Vec<String>; 4] = Default::default();
    for (at, list) in ["in_progress", "retry", "refused", "done"].into_iter().enumerate() {
        let key = format!("resources.{name}.responses.{list}");
        lists[at] = from.parsed(&key, |text| -> Result<_, String> {
            let rules = match text.starts_with('[') {
                true => serde_json::from_str(text).map_err(|_| "not a list of rules")?,
                false => vec![ResponseRule::from(text)],
            };
            let rules = Vec::from_iter(rules.iter().map(|rule| rule.as_ref().to_owned()));
            // With the earlier lists, so that a rule in two of them is found.
            let mut all = lists.each_ref().map(Vec::as_slice);
            all[at] = &rules;
            check_rules(&rules_in(all)).map(|()| rules.clone())
        });
    }
    let mut responses = Responses::default();
    [responses.in_progress, responses.retry, responses.refused, responses.done] = lists;
    let rules = [&responses.in_progress, &responses.retry, &responses.refused, &responses.done];
    if let Some(why) = handfast_saga::responses::hidden_unknown(&rules_in(rules.map(Vec::as_slice)))
    {
        from.warn_at(&format!("resources.{name}.responses"), why);
    }
    responses
}

fn oauth2(from: &mut Layers, name: &str) -> Option<OAuth2Settings> {
    let key = |field: &str| format!("resources.{name}.oauth2.{field}");
    for other in ["secret_file", "secret_env"].map(|field| format!("resources.{name}.{field}")) {
        if from.is_given(&other) {
            from.fault(&other, "given together with `oauth2`, which fetches the token");
        }
    }
    let [token_url, client_id] = ["token_url", "client_id"].map(|field| {
        let text = from.text(&key(field)).filter(|text| !text.is_empty());
        if text.is_none() {
            from.fault(&key(field), "required");
        }
        text
    });
    if !from.is_given(&key("secret_file")) && !from.is_given(&key("secret_env")) {
        from.fault(&key("secret_file"), "one of `secret_file` and `secret_env` is required");
    }
    let secret = secrets::read(from, &key("secret_file"), &key("secret_env"));
    let client_auth = from.choice(&key("client_auth"));
    let mut settings = OAuth2Settings::new(token_url?, client_id?, secret?);
    settings.sends_secret_in_body = client_auth.as_deref() == Some("body");
    let parameter = |field: &str| Some((field.to_owned(), from.text(&key(field))?));
    settings.parameters = ["scope", "audience"].into_iter().filter_map(parameter).collect();
    let resources = from.text(&key("resource")).unwrap_or_default();
    let resources = resources.split(',').map(str::trim).filter(|it| !it.is_empty());
    settings.parameters.extend(resources.map(|it| ("resource".into(), it.into())));
    Some(settings)
}
