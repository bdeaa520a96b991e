//! The responses of simulated services. The node's own code says what each of them means.

use std::{collections::BTreeMap, time::Duration};

use handfast_core::{
    id::BranchId,
    plan::{Call, Responses, Verb},
    transaction::{Index, Response},
    vote::Reply,
};
use handfast_node_coordinator::{Filling, Received};
use handfast_participants::{ServiceCall, Settings, service::ServiceResponse};
use handfast_saga::{Expression, Read};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header::CONTENT_TYPE};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    GID, SagaTest, cluster,
    run::RUN,
    search::{FreeField, fields_read, literals, search, value_at},
};

/// What a node's settings say about a service.
pub(super) struct ServiceSettings {
    /// No request is sent there. A `Location` must lie below it.
    pub(super) address: Uri,
    rules: Responses,
    /// The `Content-Type` among its headers.
    content_type: Option<String>,
}

impl Default for ServiceSettings {
    fn default() -> Self {
        let address = Uri::from_static("http://service.invalid");
        Self { address, rules: Responses::default(), content_type: None }
    }
}

impl From<&Settings> for ServiceSettings {
    fn from(settings: &Settings) -> Self {
        let address = settings.url.strip_prefix("service+").and_then(|url| url.parse().ok());
        let address = address.unwrap_or(Self::default().address);
        let mut headers = settings.service.headers.iter();
        let content_type = headers.rfind(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        let content_type = content_type.map(|(_, value)| value.clone());
        Self { address, rules: settings.service.responses.clone(), content_type }
    }
}

impl SagaTest {
    /// The `Content-Type` that the settings give a resource.
    pub(super) fn content_type_of(&self, resource: &str) -> Option<String> {
        self.services.get(resource)?.content_type.clone()
    }
}

/// A response that a script gives, or that is made up.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HttpResponse {
    pub(super) status: u16,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) headers: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) body: Option<Value>,
}

impl HttpResponse {
    pub(super) fn new(status: u16, body: Option<Value>) -> Self {
        Self { status, headers: BTreeMap::new(), body }
    }

    /// Reads a status, an object with `status`, `headers` and `body`, or a list of these.
    pub(super) fn list_of(json: &Value) -> Result<Vec<Self>, String> {
        let one = |json: &Value| {
            let json = if json.is_object() { json.clone() } else { json!({ "status": json }) };
            let response: Self = serde_json::from_value(json).map_err(|why| why.to_string())?;
            match response.status {
                200..=599 => response.header_map().map(|_| response),
                _ => Err("a status is from 200 to 599".into()),
            }
        };
        match json {
            Value::Array(all) if all.is_empty() => Err("the list is empty".into()),
            Value::Array(all) => all.iter().map(one).collect(),
            json => one(json).map(|response| vec![response]),
        }
    }

    /// The shortest JSON that [`Self::list_of`] reads as these responses.
    pub(super) fn json_of(all: &[Self]) -> Value {
        let one = |it: &Self| match it.headers.is_empty() && it.body.is_none() {
            true => json!(it.status),
            false => json!(it),
        };
        match all {
            [only] => one(only),
            all => all.iter().map(one).collect(),
        }
    }

    fn header_map(&self) -> Result<HeaderMap, String> {
        let header = |(name, value): (&String, &String)| {
            let value = HeaderValue::from_bytes(value.as_bytes()).ok();
            let header = HeaderName::try_from(name).ok().zip(value);
            header.ok_or_else(|| format!("the header {name:?} cannot be sent"))
        };
        self.headers.iter().map(header).collect()
    }

    /// Its headers and body as they are sent. The body is JSON, except a text whose response has a
    /// `Content-Type` of its own.
    fn encoded(&self) -> (HeaderMap, String) {
        let mut headers = self.header_map().unwrap_or_default();
        let body = match &self.body {
            None => String::new(),
            Some(Value::String(text)) if headers.contains_key(CONTENT_TYPE) => text.clone(),
            Some(json) => {
                headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
                json.to_string()
            }
        };
        (headers, body)
    }
}

/// What a made-up response is to mean.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WantedMeaning {
    /// For the first response to a step with `poll`: that the job has begun.
    Success,
    Refusal,
    StillRunning,
}

/// One request to a service.
pub(super) struct Exchange<'a> {
    filling: &'a Filling,
    pub(super) service: &'a ServiceSettings,
    call: ServiceCall,
}

impl<'a> Exchange<'a> {
    pub(super) fn new(
        filling: &'a Filling,
        service: &'a ServiceSettings,
        (verb, index): (Verb, Index),
        call: Call,
    ) -> Self {
        let id = BranchId { cluster: cluster(), run: RUN, index };
        let call = filling.service_call(GID, id, verb, call, (Duration::ZERO, RUN.epoch));
        Self { filling, service, call }
    }

    /// The reply, which is `None` if it comes later, and what is to be recorded before it.
    pub(super) fn interpret(
        &self,
        response: &HttpResponse,
    ) -> (Option<Reply>, Option<Box<Response>>) {
        let (filling, branch) = (self.filling, self.call.branch.index);
        let may_reply_later = filling.later_reply(self.call.verb, branch).is_some();
        let received = Received { response: &self.received(response), branch, filling };
        let meaning = received.interpret(&self.service.rules, may_reply_later);
        (meaning.reply, meaning.record)
    }

    /// Whether a poll follows this response with another request.
    pub(super) fn is_redirect(&self, response: &HttpResponse) -> bool {
        let (filling, branch) = (self.filling, self.call.branch.index);
        let received = Received { response: &self.received(response), branch, filling };
        received.redirected_poll(&self.service.rules).is_some()
    }

    fn received(&self, response: &HttpResponse) -> ServiceResponse<'a> {
        let (headers, body) = response.encoded();
        let status = StatusCode::from_u16(response.status).unwrap_or_default();
        ServiceResponse::simulated(&self.call, &self.service.address, status, headers, body)
    }

    /// Whether this is the request that begins the job of a step with `poll`.
    pub(super) fn begins_job(&self) -> bool {
        let (filling, branch) = (self.filling, self.call.branch.index);
        let has_poll = filling.calls(branch).is_some_and(|calls| calls.poll.is_some());
        has_poll && self.call.verb == Verb::Do && !filling.is_polled(branch)
    }

    fn means(&self, wanted: WantedMeaning, response: &HttpResponse) -> bool {
        let (reply, record) = self.interpret(response);
        match wanted {
            WantedMeaning::Success if self.begins_job() => {
                record.is_some_and(|it| it.begins_polling)
            }
            WantedMeaning::Success => matches!(reply, Some(Reply::Done(_))),
            WantedMeaning::Refusal => matches!(reply, Some(Reply::Refused(_))),
            WantedMeaning::StillRunning => matches!(reply, Some(Reply::InProgress(_))),
        }
    }

    /// A response like `base` with the wanted meaning. Its status may differ, and so may the
    /// headers and fields that the rules read, except the paths in the body that `is_fixed` names.
    pub(super) fn made_up(
        &self,
        wanted: WantedMeaning,
        base: &HttpResponse,
        is_fixed: &dyn Fn(&[String]) -> bool,
    ) -> Option<HttpResponse> {
        let values = json!({ "body": base.body, "headers": base.headers });
        let with = |status: u16, values: &Value| {
            let text = |it: &Value| it.as_str().map_or_else(|| it.to_string(), String::from);
            let headers = values["headers"].as_object().into_iter().flatten();
            let headers = headers.map(|(name, value)| (name.clone(), text(value))).collect();
            HttpResponse { status, headers, body: Some(values["body"].clone()) }
        };
        self.statuses(wanted).into_iter().find_map(|status| {
            let plain = HttpResponse { status, ..base.clone() };
            if self.means(wanted, &plain) {
                return Some(plain);
            }
            let mut fields = Vec::new();
            for text in self.all_rules() {
                let Ok(condition) = Expression::compile(text) else { continue };
                fields.extend(fields_read((&condition, text), &values, 0));
                fields.extend(self.fields_compared_with_input(&condition));
            }
            fields.retain(|field| match &field.path[..] {
                [root, path @ ..] if root == "body" => !is_fixed(path),
                [root, _] => root == "headers",
                _ => false,
            });
            let found = search(&values, fields, &mut |it| self.means(wanted, &with(status, it)));
            found.map(|values| with(status, &values))
        })
    }

    /// Whether one of the call's own rules reads a field that this body has.
    pub(super) fn judges_a_field_of(&self, body: &Value) -> bool {
        let own = self.filling.responses(self.call.verb, self.call.branch.index);
        let mut conditions =
            own.into_iter().flat_map(texts_of).flat_map(|it| Expression::compile(it));
        let is_there = |read: &Read| read.root == "body" && value_at(body, &read.path).is_some();
        conditions.any(|condition| condition.reads().iter().any(is_there))
    }

    /// For a rule such as `body.amount == input.amount`.
    fn fields_compared_with_input(&self, condition: &Expression) -> Vec<FreeField> {
        let (of_input, own): (Vec<_>, Vec<_>) =
            condition.reads().iter().partition(|read| read.root == "input");
        let input = serde_json::from_str(self.filling.input()).unwrap_or_default();
        let field = |read: &Read| FreeField {
            path: [std::slice::from_ref(&read.root), &read.path].concat(),
            candidates: of_input.iter().map(|it| value_at(&input, &it.path).cloned()).collect(),
        };
        own.into_iter().map(field).collect()
    }

    /// The rules of this call and of its resource.
    fn own_rules(&self) -> impl Iterator<Item = &Responses> {
        let own = self.filling.responses(self.call.verb, self.call.branch.index);
        own.into_iter().chain([&self.service.rules])
    }

    /// Also the rules of the step's do and poll, which can judge this response too.
    fn all_rules(&self) -> impl Iterator<Item = &String> {
        let calls = self.filling.calls(self.call.branch.index).into_iter();
        let calls =
            calls.flat_map(|it| [&it.act].into_iter().chain(it.poll.iter().map(|it| &it.call)));
        let all = self.own_rules().chain(calls.filter_map(|call| call.responses.as_deref()));
        all.flat_map(texts_of)
    }

    /// The statuses to try, the likeliest first.
    fn statuses(&self, wanted: WantedMeaning) -> Vec<u16> {
        let rules = self.own_rules().flat_map(|rules| match wanted {
            WantedMeaning::Success => &rules.done,
            WantedMeaning::Refusal => &rules.refused,
            WantedMeaning::StillRunning => &rules.in_progress,
        });
        let named = rules.flat_map(|rule| match rule.to_ascii_lowercase().strip_suffix("xx") {
            Some(class) => literals(&format!("{class}00")),
            None if rule.parse::<u16>().is_ok() => literals(rule),
            None => [literals(rule), vec![200.into()]].concat(),
        });
        let named = named.filter_map(|it| u16::try_from(it.as_u64()?).ok());
        let (first, last): (&[u16], &[u16]) = match wanted {
            WantedMeaning::Success if self.begins_job() => (&[202], &[]),
            WantedMeaning::Success => (&[200], &[201, 204]),
            WantedMeaning::Refusal => (&[], &[422, 409]),
            WantedMeaning::StillRunning => (&[200], &[202]),
        };
        let mut statuses = Vec::new();
        for status in first.iter().copied().chain(named).chain(last.iter().copied()) {
            if (200..600).contains(&status) && !statuses.contains(&status) {
                statuses.push(status);
            }
        }
        statuses
    }
}

fn texts_of(rules: &Responses) -> impl Iterator<Item = &String> {
    [&rules.done, &rules.refused, &rules.retry, &rules.in_progress].into_iter().flatten()
}
