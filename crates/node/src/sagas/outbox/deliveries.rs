//! Turns the delivery of an outbox row into a transaction. Nothing in a row is a template, so all
//! of its texts are escaped.

use handfast_node_base::{
    platform::context::Unlimited,
    problem::{Problem, codes},
};
use handfast_node_coordinator::checks::{Rules, Trace};
use handfast_wire::{self as wire, outbox::Delivery, template};
use serde_json::{Value as Json, json};

use super::{RowOrigin, RowTurn};
use crate::sagas::Definitions;

/// The name of the transaction's only branch.
pub(super) const BRANCH: &str = "deliver";

impl Definitions {
    /// At the holder of its gid: returns when the log has the delivery. One that has a time,
    /// and is due, waits for `delay_ms_min`.
    pub(super) async fn store_delivery(
        &self,
        (origin, text): (&RowOrigin, &str),
        mut delivery: Delivery,
        delay_ms_min: u64,
        turn: Option<&RowTurn>,
    ) -> Result<(), Problem> {
        // Of two equal keys in a body, only the last would be sent.
        handfast_saga::request::<Json>(text)
            .map_err(|why| Problem::new(&codes::BAD_CALL, why.to_string()))?;
        if origin.scope.is_none() && delivery.call.as_ref().is_some_and(|call| call.sql.is_some()) {
            let detail = format!(
                "`do.sql`: a row runs SQL only if `resources.{}.outbox_token` is set",
                origin.resource
            );
            return Err(Problem::new(&codes::WRONG_WORK, detail));
        }
        let has_time =
            delivery.delay.is_some() || delivery.delay_ms.is_some() || delivery.until.is_some();
        let mut delay_ms = self.time_left(origin, delivery.delay.as_deref(), delivery.delay_ms)?;
        let now_ms = self.transactions.coordinator().transaction_time_ms();
        // The row may have waited in its table until after its time.
        delivery.until.take_if(|it| handfast_saga::time_ms(it).is_ok_and(|at_ms| at_ms <= now_ms));
        if has_time && delivery.until.is_none() {
            delay_ms = delay_ms.max(delay_ms_min);
        }
        delivery.call.iter_mut().for_each(escape_call);
        delivery.message.iter_mut().for_each(escape_message);
        delivery.until.iter_mut().for_each(escape_text);
        let wanted = wire::BeginTransaction {
            gid: Some(origin.gid_or_own(delivery.gid.as_ref())),
            labels: handfast_saga::labels::checked(delivery.labels)
                .map_err(|detail| Problem::new(&codes::BAD_LABEL, detail))?,
            branches: vec![wire::Branch {
                name: BRANCH.into(),
                resource: delivery.resource,
                kind: Some(wire::BranchKind::Deliver),
                act: delivery.call,
                message: delivery.message,
                order_key: delivery.order_key,
                delay_ms: Some(delay_ms).filter(|ms| *ms > 0),
                until: delivery.until,
                retry: delivery.retry,
                responses: delivery.responses,
                ..wire::Branch::default()
            }],
            // The row has `do` and `message` as a branch has them.
            written: handfast_saga::digits::written(&format!(r#"{{"branches":[{text}]}}"#)),
            ..Default::default()
        };
        let scope = origin.scope();
        scope.check_request(&wanted)?;
        let api = self.transactions.within(&scope);
        // A client does not know this setting, so it could not refuse the row before its commit.
        let rules = self.transactions.rules();
        let with_long_texts = (text.len() > rules.limits.text_bytes_max).then(|| {
            let mut rules = Rules::clone(rules);
            rules.limits.text_bytes_max = usize::MAX;
            rules
        });
        let api = with_long_texts.as_ref().map_or(api, |rules| api.with_rules(rules));
        let mut begin = api.plan_transaction(wanted, &Trace::default(), &Unlimited)?;
        api.pin_started_versions(&mut begin, 0).await?;
        self.commit_for_row(begin, text, turn).await
    }
}

fn escape_call(call: &mut wire::Call) {
    escape_text(&mut call.call);
    call.headers.values_mut().for_each(escape_text);
    call.body.iter_mut().for_each(escape_json);
    call.message.iter_mut().for_each(|message| escape_message(message));
    for parameter in call.sql.iter_mut().flatten().flat_map(|statement| &mut statement.1) {
        if parameter.as_str().is_some_and(|text| text.contains("{{")) {
            *parameter = json!({ "text": parameter });
        }
    }
}

fn escape_message(message: &mut wire::Message) {
    let wire::Message {
        kind,
        subject,
        data,
        path,
        to,
        correlationid,
        causationid,
        format: _,
        key,
        headers,
    } = message;
    let texts = [subject, path, to, correlationid, causationid, key].into_iter().flatten();
    texts.chain([kind]).chain(headers.values_mut()).for_each(escape_text);
    data.iter_mut().for_each(escape_json);
}

/// Keys are never templates.
pub(super) fn escape_json(value: &mut Json) {
    match value {
        Json::String(text) => escape_text(text),
        Json::Array(items) => items.iter_mut().for_each(escape_json),
        Json::Object(fields) => fields.values_mut().for_each(escape_json),
        Json::Null | Json::Bool(_) | Json::Number(_) => {}
    }
}

fn escape_text(text: &mut String) {
    if text.contains("{{") {
        *text = template::escape(text);
    }
}
