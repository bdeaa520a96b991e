//! The calls of a branch, and what their responses mean.

use alloc::{boxed::Box, string::String, vec::Vec};
use serde::{Deserialize, Serialize, Serializer};

use super::is_false;
use crate::work::Sql;

/// The calls of a branch at its service, or the local transactions of a branch at its database.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
pub struct Calls {
    /// A step's do, a reservation's try, or the delivery.
    #[serde(alias = "act_with_responses")]
    pub act: Call,
    /// Makes a reservation final.
    #[serde(default)]
    pub confirm: Option<Call>,
    /// A step's undo, or a reservation's cancel. A step without one stays done after an abort.
    #[serde(default)]
    pub undo: Option<Call>,
    /// Whether the answer 404 or 410 to an undo or cancel means that there is nothing to undo.
    #[serde(default)]
    pub absent_is_undone: bool,
    /// For a delivery: deliveries with the same key at the same resource arrive in the order of
    /// their decisions.
    #[serde(default)]
    pub order_key: Option<String>,
    /// Whether the delivery loses its order key when it becomes stuck, so that it holds up no
    /// others.
    #[serde(default)]
    pub leaves_order_if_stuck: bool,
    /// For a step whose service works in the background.
    #[serde(default)]
    pub poll: Option<Box<Poll>>,
    /// Whether earlier steps are undone while this one's undo is stuck for lack of its output.
    #[serde(default)]
    pub continues_without_output: bool,
}

/// Calls with rules for responses lack the field `act`, which older programs require. They must not
/// read them from any storage: they would take a declined card for a payment.
impl Serialize for Calls {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Written<'a> {
            #[serde(skip_serializing_if = "Option::is_none")]
            act: Option<&'a Call>,
            #[serde(skip_serializing_if = "Option::is_none")]
            act_with_responses: Option<&'a Call>,
            #[serde(skip_serializing_if = "Option::is_none")]
            confirm: Option<&'a Call>,
            #[serde(skip_serializing_if = "Option::is_none")]
            undo: Option<&'a Call>,
            #[serde(skip_serializing_if = "is_false")]
            absent_is_undone: bool,
            #[serde(skip_serializing_if = "Option::is_none")]
            order_key: Option<&'a str>,
            #[serde(skip_serializing_if = "is_false")]
            leaves_order_if_stuck: bool,
            #[serde(skip_serializing_if = "Option::is_none")]
            poll: Option<&'a Poll>,
            #[serde(skip_serializing_if = "is_false")]
            continues_without_output: bool,
        }
        let has_rules = self.all().any(|call| call.responses.is_some());
        let written = Written {
            act: (!has_rules).then_some(&self.act),
            act_with_responses: has_rules.then_some(&self.act),
            confirm: self.confirm.as_ref(),
            undo: self.undo.as_ref(),
            absent_is_undone: self.absent_is_undone,
            order_key: self.order_key.as_deref(),
            leaves_order_if_stuck: self.leaves_order_if_stuck,
            poll: self.poll.as_deref(),
            continues_without_output: self.continues_without_output,
        };
        written.serialize(to)
    }
}

impl Calls {
    /// Every call of the branch.
    pub fn all(&self) -> impl Iterator<Item = &Call> {
        let poll = self.poll.as_ref().map(|poll| &poll.call);
        [&self.act].into_iter().chain(&self.confirm).chain(&self.undo).chain(poll)
    }

    /// Returns these calls as the replacement of others. A call that has changed gets a new
    /// idempotency key: with the old key, a service that stores its answers would repeat the old
    /// one, or refuse the key.
    pub fn replacing(mut self, before: &Self) -> Self {
        self.act.replace(&before.act);
        for (call, before) in [(&mut self.confirm, &before.confirm), (&mut self.undo, &before.undo)]
        {
            if let (Some(call), Some(before)) = (call, before) {
                call.replace(before);
            }
        }
        self
    }

    /// The same calls, with idempotency keys that no service has seen.
    pub fn with_fresh_keys(mut self) -> Self {
        let others = [&mut self.confirm, &mut self.undo].into_iter().flatten();
        for call in others.chain([&mut self.act]) {
            call.key = call.key.saturating_add(1);
        }
        self
    }
}

/// One HTTP request, or one local transaction. Path, headers and body may refer to outputs,
/// `{{branch.field}}`, and to the transaction's input, `{{input.field}}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
pub struct Call {
    /// The HTTP method, such as `POST`.
    #[serde(default)]
    pub method: String,
    /// Added to the resource's address; starts with `/`.
    #[serde(default)]
    pub path: String,
    /// Sent in addition to the resource's own headers.
    #[serde(default)]
    pub headers: Vec<(String, String)>,
    /// JSON; empty for no body.
    #[serde(default)]
    pub body: String,
    /// How often an operator changed its idempotency key.
    #[serde(default)]
    pub key: u32,
    /// Statements that commit locally, instead of a request. Method and path are empty then.
    #[serde(default)]
    pub sql: Option<Box<Sql>>,
    /// The rules for its responses.
    #[serde(default)]
    pub responses: Option<Box<Responses>>,
}

/// A call with statements lacks the fields `method` and `path`, which older programs require. So
/// they cannot take it for a request.
impl Serialize for Call {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Written<'a> {
            #[serde(skip_serializing_if = "Option::is_none")]
            method: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            path: Option<&'a str>,
            #[serde(skip_serializing_if = "<[_]>::is_empty")]
            headers: &'a [(String, String)],
            #[serde(skip_serializing_if = "str::is_empty")]
            body: &'a str,
            #[serde(skip_serializing_if = "is_zero")]
            key: u32,
            #[serde(skip_serializing_if = "Option::is_none")]
            sql: Option<&'a Sql>,
            #[serde(skip_serializing_if = "Option::is_none")]
            responses: Option<&'a Responses>,
        }
        let Self { method, path, headers, body, key, sql, responses } = self;
        let [method, path] = [method, path].map(|text| sql.is_none().then_some(text.as_str()));
        let (sql, responses) = (sql.as_deref(), responses.as_deref());
        Written { method, path, headers, body, key: *key, sql, responses }.serialize(to)
    }
}

impl Call {
    fn replace(&mut self, before: &Self) {
        self.key = before.key;
        // The service does not see the rules for its responses.
        if *self != (Self { responses: self.responses.clone(), ..before.clone() }) {
            self.key = before.key.saturating_add(1);
        }
    }
}

/// What the responses to a call mean. An entry is a status, a class such as `4xx`, or a condition.
/// The driver evaluates them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Responses {
    /// The call has succeeded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub done: Vec<String>,
    /// Nothing was done, and nothing will be.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<String>,
    /// The result is unknown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retry: Vec<String>,
    /// The service is still working.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub in_progress: Vec<String>,
}

/// How the result of a step is fetched, once its service has answered that it is in progress.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Poll {
    /// The request, which then replaces the do.
    pub call: Call,
    /// The wait between two requests, in ms.
    pub every_ms: u64,
    /// The time limit of the step from then on, in ms.
    pub within_ms: u64,
}

impl Poll {
    /// Polls with this call, at this interval, for at most this time.
    pub fn new(call: Call, every_ms: u64, within_ms: u64) -> Self {
        Self { call, every_ms, within_ms }
    }
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}
