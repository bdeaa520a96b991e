//! Checks a branch whose resource is an HTTP service or a set of workers, and converts its calls
//! for the plan. Each kind of branch needs other calls: a step has `do` and perhaps `undo`, a
//! delivery has `do` or `message`, and a reservation has `try`, `confirm` and `cancel`. A field
//! that does not fit is refused, so that it is never silently ignored. `Rules::work` calls this
//! module, and the checks for brokers and SQL steps share its helpers, such as the one that builds
//! a CloudEvent.

use handfast_core::{
    plan::{Call, Calls},
    work::Work,
};
use handfast_node_base::{
    config::BranchContent,
    problem::{Problem, codes},
    template::{EVENT_TYPE, PUBLISH, example_path},
};
use handfast_participants::service::check_call;
use handfast_saga::{SAGAS, START, started_saga};
use handfast_wire::{self as wire, BranchKind, MessageFormat};
use serde_json::{Value as Json, json};

use super::{Rules, plan::kind, responses};
use crate::model::{
    functions::{Function, RUN, is_function},
    start_deliveries::{MARKED_ROUTE, OUTBOX},
};

const METHODS: [&str; 6] = ["POST", "PUT", "PATCH", "DELETE", "GET", RUN];
/// The maximum length of a message's type and subject, and of an order key.
const WORD_BYTES_MAX: usize = 256;

pub(super) fn wrong_work<T>(detail: impl Into<String>, cure: &str) -> Result<T, Problem> {
    Err(Problem::new(&codes::WRONG_WORK, detail).cure(cure))
}

/// The fields of a branch that only services have, by name.
fn service_fields(branch: &wire::Branch) -> Vec<&'static str> {
    fields_that_are_set(&[
        ("do", branch.act.is_some()),
        ("undo", branch.undo.is_some()),
        ("try", branch.attempt.is_some()),
        ("confirm", branch.confirm.is_some()),
        ("cancel", branch.cancel.is_some()),
        ("message", branch.message.is_some()),
        ("retry", branch.retry.is_some()),
        ("undo_retry", branch.undo_retry.is_some()),
        ("absent_is_undone", branch.absent_is_undone),
        ("order_key", branch.order_key.is_some()),
    ])
}

/// The names of the branch's fields that only a database, a shard or the event store takes.
pub(super) fn prepare_fields(branch: &wire::Branch) -> Vec<&'static str> {
    let wire::Branch { events, expect, checks, .. } = branch;
    fields_that_are_set(&[
        ("sql", branch.sql.is_some()),
        ("keys", branch.keys.is_some() || !branch.scans.is_empty()),
        ("events", events.is_some() || expect.is_some() || !checks.is_empty()),
        ("read", branch.read.is_some()),
    ])
}

fn fields_that_are_set(fields: &[(&'static str, bool)]) -> Vec<&'static str> {
    fields.iter().filter(|(_, is_there)| *is_there).map(|(name, _)| *name).collect()
}

/// Checks that a branch of a database, a shard or the event store prepares, and has no fields of
/// services.
pub(super) fn check_no_service_fields(
    branch: &wire::Branch,
    speaks: BranchContent,
) -> Result<(), Problem> {
    let name = &branch.resource;
    if kind(branch) != BranchKind::Prepare && matches!(speaks, BranchContent::Sql(_)) {
        let detail = format!("`{name}` is not a service: its steps and deliveries have `do.sql`");
        let cure = "Write `\"do\": {\"sql\": […]}`, or leave `kind` out for `sql` that prepares.";
        return wrong_work(detail, cure);
    }
    if kind(branch) != BranchKind::Prepare {
        let detail = format!("`{name}` is not a service: its branches prepare");
        let cure = "Leave `kind` out, or use a resource that is a service: its address begins \
                    with `service+http://` or `service+https://`.";
        return wrong_work(detail, cure);
    }
    match service_fields(branch).first() {
        None => Ok(()),
        Some(field) => wrong_work(
            format!("`{name}` is not a service and takes no `{field}`"),
            "Give `sql`, `keys` or `events`, or use a resource that is a service.",
        ),
    }
}

/// Checks that a branch of a service has what its kind needs, and nothing else.
fn check_fields(branch: &wire::Branch) -> Result<(), Problem> {
    let mut of_others = prepare_fields(branch);
    of_others.extend(fields_that_are_set(&[
        ("isolation", branch.isolation.is_some()),
        ("statement_timeout", branch.statement_timeout_ms.is_some()),
        ("lock_timeout", branch.lock_timeout_ms.is_some()),
    ]));
    if let Some(field) = of_others.first() {
        let detail = format!("`{}` is a service and takes no `{field}`", branch.resource);
        return wrong_work(
            detail,
            "Give it `do`, `message`, or `try` with `confirm` and `cancel`.",
        );
    }
    check_kind(branch)?;
    check_functions(branch)
}

/// Checks that a branch with a function has nothing that needs a service's response.
fn check_functions(branch: &wire::Branch) -> Result<(), Problem> {
    let calls = [&branch.act, &branch.undo, &branch.attempt, &branch.confirm, &branch.cancel];
    let calls = || calls.iter().copied().flatten();
    if !calls().any(is_function) {
        return Ok(());
    }
    let unfit = fields_that_are_set(&[
        ("try", branch.attempt.is_some()),
        ("poll", branch.poll.is_some()),
        ("responses", branch.responses.is_some() || calls().any(|it| it.responses.is_some())),
        ("reply_within", branch.reply_within_ms.is_some()),
        ("absent_is_undone", branch.absent_is_undone),
    ]);
    if let Some(field) = unfit.first() {
        let cure = "Leave it out: a function returns, refuses or raises, and may run for hours.";
        return wrong_work(format!("a branch with `{RUN}` takes no `{field}`"), cure);
    }
    let names_function = |call: &wire::Call| {
        call.call
            .split_once(' ')
            .is_some_and(|(it, path)| it == RUN && Function::at(path).is_some())
    };
    match calls().find(|call| !names_function(call)) {
        None => Ok(()),
        Some(odd) => {
            let cure = "Write each call of the branch as `RUN /SAGA/VERSION/STEP`.";
            Err(Problem::new(&codes::BAD_CALL, format!("{:?} is no function", odd.call)).cure(cure))
        }
    }
}

/// Checks that a branch with calls has those that its kind needs, and no others.
pub(super) fn check_kind(branch: &wire::Branch) -> Result<(), Problem> {
    if let Some(field) = handfast_saga::without_kind(branch) {
        let cure = "Say `\"kind\": \"step\"` if that is done before the decision, and \
                    `\"kind\": \"deliver\"` if only after the commit.";
        let detail = format!("the branch has `{field}`, and is neither a step nor a delivery");
        return wrong_work(detail, cure);
    }
    let fields = service_fields(branch);
    let has = |field: &&'static str| fields.contains(field);
    let (kind, needed, others, cure): (_, &[_], &[_], _) = match kind(branch) {
        BranchKind::Step => (
            "a step",
            &["do"],
            &["undo", "retry", "undo_retry", "absent_is_undone"],
            "A step has a `do`, and an `undo` if it can be taken back.",
        ),
        BranchKind::Deliver => (
            "a delivery",
            if branch.message.is_some() { &["message"] } else { &["do"] },
            &["retry", "order_key"],
            "A delivery has a `do` or a `message`; it is never undone.",
        ),
        BranchKind::Prepare => (
            "a branch of a service that prepares",
            &["try", "confirm", "cancel"],
            &["retry", "undo_retry", "absent_is_undone"],
            "A reservation has `try`, `confirm` and `cancel`. For work that is done at once, \
             use the kind `step`; for work after the commit, use `deliver`.",
        ),
    };
    if let Some(missing) = needed.iter().find(|field| !has(field)) {
        return wrong_work(format!("{kind} needs `{missing}`"), cure);
    }
    match fields.iter().find(|field| !needed.contains(field) && !others.contains(field)) {
        None => Ok(()),
        Some(odd) => wrong_work(format!("{kind} has no `{odd}`"), cure),
    }
}

impl Rules {
    /// The calls of a service's branch. `now_ms` is the time in a message.
    pub(super) fn calls(
        &self,
        gid: &str,
        branch: &wire::Branch,
        now_ms: u64,
    ) -> Result<Calls, Problem> {
        check_fields(branch)?;
        let call = |field: &str, call: &Option<wire::Call>| {
            let checked = call.as_ref().map(|call| match started_saga(&call.call) {
                Some(saga) => self.start(field, saga, call),
                None if branch.resource == SAGAS && call.call.starts_with(OUTBOX) => {
                    self.outbox_call(field, call)
                }
                None => self.call(field, call),
            });
            checked.transpose()
        };
        let act = match &branch.message {
            Some(message) => Some(self.message(message_id(gid, branch), message, now_ms)?),
            None => call("do", &branch.act)?.or(call("try", &branch.attempt)?),
        };
        if let Some(key) = &branch.order_key {
            check_word("order_key", key)?;
        }
        let mut act = act.expect("`do`, `try` or `message` is needed");
        act.responses = act.responses.or(branch.responses.as_ref().and_then(responses::planned));
        let poll = branch.poll.as_ref().map(|poll| self.poll(&branch.name, poll, &act));
        Ok(Calls {
            act,
            poll: poll.transpose()?.map(Box::new),
            continues_without_output: branch.without_output == Some(wire::WithoutOutput::Continue),
            confirm: call("confirm", &branch.confirm)?,
            undo: call("undo", &branch.undo)?.or(call("cancel", &branch.cancel)?),
            absent_is_undone: branch.absent_is_undone,
            order_key: branch.order_key.clone(),
            leaves_order_if_stuck: false,
        })
    }

    /// Checks and converts a call.
    pub(super) fn call(&self, field: &str, call: &wire::Call) -> Result<Call, Problem> {
        if call.sql.is_some() {
            let detail = format!("`{field}` has `sql`, and its resource is a service");
            return wrong_work(
                detail,
                "Give a method and a path, or use a resource that is a database.",
            );
        }
        if call.message.is_some() {
            let detail = format!("`{field}` has `message`, and its resource is a service");
            return wrong_work(
                detail,
                "Give a method and a path, or use a resource that is a broker.",
            );
        }
        let line = call.call.split_once(' ');
        let Some((method, path)) = line.filter(|(method, _)| METHODS.contains(method)) else {
            let detail = format!("`{field}` is {:?}", call.call);
            let cure = "Write a method and a path, such as `POST /bookings`.";
            return Err(Problem::new(&codes::BAD_CALL, detail).cure(cure));
        };
        let headers = call.headers.iter().map(|(name, value)| (name.clone(), value.clone()));
        let body = call.body.as_ref().map(Json::to_string).unwrap_or_default();
        let responses = call.responses.as_deref().and_then(responses::planned);
        let call = Call { responses, ..self.call_with_body(field, headers.collect(), body)? };
        checked_http_call(field, method, path, call)
    }

    /// Converts a call that starts a saga. Its form is already checked: its only header can be the
    /// route of the saga's functions.
    fn start(&self, field: &str, saga: &str, call: &wire::Call) -> Result<Call, Problem> {
        let route = call.headers.values().next().map(|it| (MARKED_ROUTE.to_owned(), it.clone()));
        let body = call.body.as_ref().map(Json::to_string).unwrap_or_default();
        let call = self.call_with_body(field, Vec::from_iter(route), body)?;
        checked_http_call(field, START, &format!("/{saga}"), call)
    }

    /// Converts the call of a transaction that keeps an outbox row. Only the node can begin one.
    fn outbox_call(&self, field: &str, call: &wire::Call) -> Result<Call, Problem> {
        let body = call.body.as_ref().map(Json::to_string).unwrap_or_default();
        let path = call.call[OUTBOX.len()..].trim_start();
        checked_http_call(field, OUTBOX, path, self.call_with_body(field, Vec::new(), body)?)
    }

    /// A call without method and path. Checks the size of its body.
    fn call_with_body(
        &self,
        field: &str,
        headers: Vec<(String, String)>,
        body: String,
    ) -> Result<Call, Problem> {
        let max = self.limits.text_bytes_max;
        if body.len() > max {
            let why = format!("its body has {} bytes; the limit is {max}", body.len());
            return Err(bad_call(field, &why).cure("Send less, or raise `limits.text_bytes_max`."));
        }
        Ok(Call { headers, body, ..Call::default() })
    }

    /// The call that posts a message to a service.
    fn message(&self, id: String, message: &wire::Message, now_ms: u64) -> Result<Call, Problem> {
        if message.to.is_some() {
            let cure = "Give a `path`, or use a resource that is a broker or the event store.";
            return wrong_work("`message` has `to`, and its resource is a service", cure);
        }
        check_no_broker_fields("message", message)?;
        let event = self.cloud_event("message", id, message, now_ms)?;
        checked_http_call("message", "POST", message.path.as_deref().unwrap_or("/"), event)
    }

    /// Header and body of a CloudEvent 1.0 in structured mode. Its section 3.1.1 defines the names
    /// of the attributes. It has the message's [form](handfast_node_base::template::broker_message)
    /// too.
    pub(super) fn cloud_event(
        &self,
        field: &str,
        id: String,
        message: &wire::Message,
        now_ms: u64,
    ) -> Result<Call, Problem> {
        let mut event = json!({
            "specversion": "1.0",
            "id": id,
            "source": format!("/handfast/{}", self.cluster),
            "time": rfc3339(now_ms),
        });
        let has_type = !message.kind.is_empty() || message.format != Some(MessageFormat::Plain);
        for (name, word) in [
            ("type", has_type.then_some(&message.kind)),
            ("subject", message.subject.as_ref()),
            ("correlationid", message.correlationid.as_ref()),
            ("causationid", message.causationid.as_ref()),
            ("key", message.key.as_ref()),
        ] {
            let Some(word) = word else { continue };
            check_word(&format!("{field}.{name}"), word)?;
            event[name] = word.as_str().into();
        }
        if let Some(data) = &message.data {
            event["datacontenttype"] = "application/json".into();
            event["data"] = data.clone();
        }
        if let Some(format) = message.format {
            event["format"] = json!(format);
        }
        if !message.headers.is_empty() {
            event["headers"] = json!(message.headers);
        }
        let headers = vec![("content-type".to_owned(), EVENT_TYPE.to_owned())];
        self.call_with_body(field, headers, event.to_string())
    }
}

/// The id of a branch's message. Receivers drop repeats by it, so each item has its own.
pub(super) fn message_id(gid: &str, branch: &wire::Branch) -> String {
    let item = if branch.for_each.is_some() { "/{{index}}" } else { "" };
    format!("{gid}/{}{item}", branch.name)
}

/// Checks that a message which is not for a broker has nothing that only brokers take.
pub(super) fn check_no_broker_fields(field: &str, message: &wire::Message) -> Result<(), Problem> {
    let form = fields_that_are_set(&[
        ("format", message.format.is_some_and(|it| it != MessageFormat::Structured)),
        ("key", message.key.is_some()),
        ("headers", !message.headers.is_empty()),
    ]);
    let Some(name) = form.first() else { return Ok(()) };
    let cure = "Leave it out. A call to a service, written with `do`, takes any headers and body.";
    wrong_work(format!("`{field}` has `{name}`, and its resource is no broker"), cure)
}

fn bad_call(field: &str, why: &str) -> Problem {
    Problem::new(&codes::BAD_CALL, format!("`{field}`: {why}"))
}

/// Gives a call its method and path, and checks it as an HTTP request.
fn checked_http_call(field: &str, method: &str, path: &str, call: Call) -> Result<Call, Problem> {
    let call = Call { method: method.into(), path: example_path(path), ..call };
    check_call(&call).map_err(|why| bad_call(field, &why))?;
    Ok(if call.path == path { call } else { Call { path: path.into(), ..call } })
}

/// Checks a short text, such as a message's type or an order key.
pub(super) fn check_word(field: &str, word: &str) -> Result<(), Problem> {
    let is_bad = word.is_empty() || word.len() > WORD_BYTES_MAX || word.contains(char::is_control);
    match is_bad {
        false => Ok(()),
        true => Err(Problem::new(
            &codes::BAD_CALL,
            format!(
                "`{field}` is empty, longer than {WORD_BYTES_MAX} bytes, or holds a control \
                 character"
            ),
        )),
    }
}

/// Whether two branches send the same message, apart from its time.
pub(super) fn is_same_message(one: &Work, other: &Work) -> bool {
    let timeless = |call: &mut Call| {
        let mut event: Json = serde_json::from_str(&std::mem::take(&mut call.body)).ok()?;
        event.as_object_mut()?.remove("time");
        Some(event)
    };
    let event = |work: &Work| match work {
        Work::Calls(calls) if calls.act.headers.iter().any(|(_, value)| value == EVENT_TYPE) => {
            let mut bare = (**calls).clone();
            let undo = bare.undo.as_mut().filter(|undo| undo.method == PUBLISH).and_then(timeless);
            Some((timeless(&mut bare.act)?, undo, bare))
        }
        _ => None,
    };
    event(one).is_some_and(|one| Some(one) == event(other))
}

/// A time in UTC (RFC 3339). Years are counted from March, so that the leap day is the last day of
/// a year.
fn rfc3339(ms: u64) -> String {
    let (seconds, ms) = (ms / 1000, ms % 1000);
    let (days, second) = (seconds / 86_400, seconds % 86_400);
    let days = days + 719_468;
    let (era, day) = (days / 146_097, days % 146_097);
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let (year, month) = match month {
        0..10 => (era * 400 + year, month + 3),
        _ => (era * 400 + year + 1, month - 9),
    };
    let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
}
