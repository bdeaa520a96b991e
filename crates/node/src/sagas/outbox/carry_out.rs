//! Carries out the request of an outbox row, at the node that holds the gid which it names.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use handfast_node_base::{
    platform::cluster::node_calls::Call,
    problem::{Problem, codes},
};
use handfast_node_coordinator::{
    HolderResponse, OperatorCommand, SagaStarter as _, encode_response,
};
use handfast_saga::template::strings_in;
use handfast_wire::{
    self as wire, RawJson,
    outbox::{self, Request},
};
use serde::{Deserialize, Serialize};

use super::{RowOrigin, RowTurn, deliveries::BRANCH};
use crate::sagas::{Definitions, Start, StartOrigin};

/// With a delay, a start calls nothing before its cancellation. If the node stops in between, that
/// timer waits for the table. It is short, because a restart of the run keeps it.
const CANCELLED_DELAY_MS: u64 = 5_000;

/// Carries out a request at the holder of its gid.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CarryOutRow {
    pub(super) origin: RowOrigin,
    pub(super) text: String,
    /// For a start or a delivery: a cancellation of its gid, which must precede its first call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cancellation: Option<Box<Self>>,
}

/// How a request has ended; `None` if it has taken effect.
pub(crate) type RowResult = Option<WithoutEffect>;

/// Why a request has no effect, although nobody has to look at it.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WithoutEffect {
    /// A signal whose wait has `unused: drop`.
    Dropped,
    /// A signal that has a transaction of its own.
    Unused,
    /// A cancellation.
    TooLate,
}

impl Call for CarryOutRow {
    const NAME: &'static str = "carry-out-outbox-row";
    const MAY_REPEAT: bool = true;
    type Response = HolderResponse;
}

impl CarryOutRow {
    pub(super) fn new(origin: &RowOrigin, text: &str) -> Self {
        Self { origin: origin.clone(), text: text.into(), cancellation: None }
    }

    /// Carries it out at a share.
    pub(crate) async fn at(self, definitions: &Definitions) -> Result<HolderResponse, Problem> {
        let (gid, request) = parse(&self.origin, &self.text)?;
        definitions.transactions.coordinator().role().check_holds([&*gid])?;
        let row = (&self.origin, &*self.text);
        let done = definitions.carry_out_here(row, (&gid, request), self.cancellation, None);
        encode_response(Box::pin(done).await)
    }
}

/// The request, and the gid that it is about.
fn parse(origin: &RowOrigin, text: &str) -> Result<(String, Request), Problem> {
    let bad = |why| Problem::new(&codes::WRONG_SHAPE, format!("the row's `request`: {why}"));
    let request = Request::parse(text).map_err(bad)?;
    Ok((origin.gid_of(&request).unwrap_or_default(), request))
}

impl Definitions {
    /// Returns when the effect of a request is in the log, or can never come.
    pub(super) async fn carry_out(
        &self,
        (origin, text): (&RowOrigin, &str),
        cancellation: Option<Box<CarryOutRow>>,
        turn: Option<&Arc<RowTurn>>,
    ) -> Result<RowResult, Problem> {
        let (gid, request) = parse(origin, text)?;
        let call =
            CarryOutRow { cancellation: cancellation.clone(), ..CarryOutRow::new(origin, text) };
        let here =
            Box::pin(self.carry_out_here((origin, text), (&gid, request), cancellation, turn));
        self.transactions.coordinator().role().run_at_holder(&gid, call, here).await
    }

    async fn carry_out_here(
        &self,
        (origin, text): (&RowOrigin, &str),
        (gid, request): (&str, Request),
        cancellation: Option<Box<CarryOutRow>>,
        turn: Option<&Arc<RowTurn>>,
    ) -> Result<RowResult, Problem> {
        self.transactions.check_active().await?;
        let delay_ms_min = if cancellation.is_some() { CANCELLED_DELAY_MS } else { 0 };
        match request {
            Request::Start(start) => {
                self.start_for_row(origin, (gid, start), delay_ms_min, turn).await?
            }
            Request::Deliver(it) => {
                if !origin.is_lost {
                    self.refuse_if_lost(gid).await?;
                }
                let turn = turn.map(Arc::as_ref);
                Box::pin(self.store_delivery((origin, text), *it, delay_ms_min, turn)).await?;
            }
            Request::Signal(signal) => return Box::pin(self.signal_for_row(origin, signal)).await,
            Request::Cancel(cancel) => return Box::pin(self.cancel_for_row(origin, cancel)).await,
            _ => {
                let detail = "the node does not know this kind of request";
                return Err(Problem::new(&codes::BUG_HERE, detail));
            }
        }
        let Some(cancellation) = cancellation else { return Ok(None) };
        match self.carry_out_again(&cancellation.origin, &cancellation.text).await {
            Err(problem) if problem.wire().status >= 500 => Err(problem),
            // The cancellation's own row shows a refusal.
            _ => Ok(None),
        }
    }

    /// What is left of a delay that counts from the row's insertion, in ms.
    pub(super) fn time_left(
        &self,
        origin: &RowOrigin,
        delay: Option<&str>,
        delay_ms: Option<u64>,
    ) -> Result<u64, Problem> {
        let delay_ms = handfast_saga::queues::delay_ms(delay, delay_ms)
            .map_err(|detail| Problem::new(&codes::BAD_TIME, detail))?;
        let now_ms = self.transactions.coordinator().transaction_time_ms();
        Ok(delay_ms.saturating_sub(now_ms.saturating_sub(origin.written_at_ms)))
    }

    async fn start_for_row(
        &self,
        origin: &RowOrigin,
        (gid, row): (&str, outbox::Start),
        delay_ms_min: u64,
        turn: Option<&Arc<RowTurn>>,
    ) -> Result<(), Problem> {
        let scope = origin.scope();
        let mut request = wire::RunSaga { gid: Some(gid.into()), ..Default::default() };
        if let Some(input) = row.input {
            handfast_saga::digits::set_input(&mut request, input.text())
                .map_err(|why| Problem::new(&codes::BAD_INPUT, format!("`input`: {why}")))?;
        }
        request.version = row.version;
        request.labels = row.labels;
        let delay_ms = self.time_left(origin, row.delay.as_deref(), row.delay_ms)?;
        request.delay_ms = Some(delay_ms.max(delay_ms_min));
        request.wait = Some(wire::Wait::None);
        let terms = self.terms(&row.saga, row.version, &scope, 1).await?;
        let mut start = Start::new(&row.saga, request);
        start.origin = StartOrigin::Commit(terms);
        start.row_written_ms = Some(origin.written_at_ms);
        start.is_of_lost_row = origin.is_lost;
        start.turn = turn.cloned();
        start.scope = scope;
        start.marked_route = row.marked_route;
        start.parent = row.parent;
        self.start_durably(start).await
    }

    /// A signal may be a payment, so a late one that nothing undoes is an error.
    async fn signal_for_row(
        &self,
        origin: &RowOrigin,
        row: outbox::Signal,
    ) -> Result<RowResult, Problem> {
        let data = row.data.map(without_escapes).unwrap_or_default();
        let signal = wire::SendSignal { name: row.name, data };
        let sent = (&signal, origin.written_at_ms);
        let scope = origin.scope();
        let api = self.transactions.within(&scope);
        let cause = match api.signal_sent_at(&row.gid, sent, &sender(origin)).await {
            Ok(receipt) if receipt.unused_as.is_some() => return Ok(Some(WithoutEffect::Unused)),
            Ok(receipt) if receipt.differs => return Ok(Some(WithoutEffect::Dropped)),
            Err(late) if late.wire().code == codes::TOO_LATE.name => late.wire().detail.clone(),
            sent => return sent.map(|_| None),
        };
        let run = self.transactions.coordinator().api().stored_run(&row.gid).await?;
        if run.is_some_and(|run| run.drops_unused(&signal.name)) {
            return Ok(Some(WithoutEffect::Dropped));
        }
        let detail = format!(
            "`{}` has not used the signal `{}`: {cause}; if it is a payment, refund it; then drop \
             this row",
            row.gid, signal.name
        );
        Err(Problem::new(&codes::TOO_LATE, detail))
    }

    /// Aborts the newest try of a run, or cancels the delayed delivery of an earlier row.
    async fn cancel_for_row(
        &self,
        origin: &RowOrigin,
        mut row: outbox::Cancel,
    ) -> Result<RowResult, Problem> {
        let scope = origin.scope();
        let api = self.transactions.within(&scope);
        let mut reason = row.reason.clone().unwrap_or_default();
        reason.truncate(reason.floor_char_boundary(wire::limits::REASON_BYTES_MAX));
        let abort = OperatorCommand::Abort(wire::Because { reason: reason.clone() });
        let refusal = match api.command(&row.gid, abort, &sender(origin)).await {
            Ok(run) if run.outcome == wire::Outcome::Aborted => return Ok(None),
            Ok(_) => Problem::new(&codes::UNKNOWN, format!("`{}` has not aborted yet", row.gid)),
            Err(refusal) => refusal,
        };
        // Other refusals have the same code, so only the run's state shows what this one means.
        let Ok(mut run) = api.show(&row.gid, false).await else { return Err(refusal) };
        api.add_details(&mut run).await?;
        if let Some(next_try) = run.restarted_as {
            row.gid = next_try;
            let text = serde_json::to_string(&row).expect("text keys only");
            return self.carry_out_again(origin, &text).await;
        }
        if run.outcome != wire::Outcome::Committed && !run.past_no_return {
            return Err(refusal);
        }
        let delivery = match &run.branches[..] {
            [only] if only.name == BRANCH && run.saga.is_none() => Some(only),
            _ => None,
        };
        if delivery.is_some_and(|it| it.skipped == Some(wire::Skipped::Cancelled)) {
            return Ok(None);
        }
        if delivery.is_some_and(|it| it.waiting.is_some()) {
            let delivery = wire::CancelDelivery { branch: BRANCH.into() };
            match api.cancel(&row.gid, delivery, &sender(origin)).await {
                Err(late) if late.wire().code == codes::TOO_LATE.name => {}
                cancelled => return cancelled.map(|_| None),
            }
        }
        api.note_late_cancellation(&row.gid, (&reason, &sender(origin))).await?;
        tracing::info!(
            gid = row.gid,
            resource = origin.resource,
            "a cancellation has come too late"
        );
        Ok(Some(WithoutEffect::TooLate))
    }

    /// Its future has a named type, because it contains itself.
    fn carry_out_again<'a>(
        &'a self,
        origin: &'a RowOrigin,
        text: &'a str,
    ) -> BoxFuture<'a, Result<RowResult, Problem>> {
        Box::pin(self.carry_out((origin, text), None, None))
    }
}

/// Clients write rows in ASCII, and those escapes must not count against the limit of the data.
fn without_escapes(json: RawJson) -> RawJson {
    let text = json.text();
    let (mut plain, mut rest) = (String::new(), 0);
    for place in strings_in(text).filter(|place| text[place.clone()].contains("\\u")) {
        let Ok(string) = serde_json::from_str::<serde_json::Value>(&text[place.clone()]) else {
            continue;
        };
        plain += &text[rest..place.start];
        plain += &string.to_string();
        rest = place.end;
    }
    serde_json::from_str(&(plain + &text[rest..])).unwrap_or(json)
}

/// Stands for the token's name in the run's history.
fn sender(origin: &RowOrigin) -> String {
    format!("outbox of {}", origin.resource)
}
