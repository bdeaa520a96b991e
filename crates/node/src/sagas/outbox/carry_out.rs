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
use handfast_wire::{
    self as wire,
    outbox::{self, Request},
};
use serde::{Deserialize, Serialize};

use super::{RowOrigin, RowTurn, deliveries::BRANCH};
use crate::sagas::{Definitions, Start, StartOrigin};

/// Carries out a request at the holder of its gid.
#[derive(Serialize, Deserialize)]
pub(crate) struct CarryOutRow {
    origin: RowOrigin,
    text: String,
}

impl Call for CarryOutRow {
    const NAME: &'static str = "carry-out-outbox-row";
    const MAY_REPEAT: bool = true;
    type Response = HolderResponse;
}

impl CarryOutRow {
    /// Carries it out at a share.
    pub(crate) async fn at(self, definitions: &Definitions) -> Result<HolderResponse, Problem> {
        let (gid, request) = parse(&self.origin, &self.text)?;
        definitions.transactions.coordinator().role().check_holds([&*gid])?;
        let done = definitions.carry_out_here(&self.origin, (&gid, request), &self.text, None);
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
        origin: &RowOrigin,
        text: &str,
        turn: Option<&Arc<RowTurn>>,
    ) -> Result<(), Problem> {
        let (gid, request) = parse(origin, text)?;
        let call = CarryOutRow { origin: origin.clone(), text: text.into() };
        let here = Box::pin(self.carry_out_here(origin, (&gid, request), text, turn));
        self.transactions.coordinator().role().run_at_holder(&gid, call, here).await
    }

    async fn carry_out_here(
        &self,
        origin: &RowOrigin,
        (gid, request): (&str, Request),
        text: &str,
        turn: Option<&Arc<RowTurn>>,
    ) -> Result<(), Problem> {
        self.transactions.check_active().await?;
        match request {
            Request::Start(start) => self.start_for_row(origin, gid, start, turn).await,
            Request::Deliver(it) => {
                Box::pin(self.store_delivery(origin, *it, text, turn.map(Arc::as_ref))).await
            }
            Request::Signal(signal) => Box::pin(self.signal_for_row(origin, signal)).await,
            Request::Cancel(cancel) => Box::pin(self.cancel_for_row(origin, cancel)).await,
            _ => Err(Problem::new(&codes::BUG_HERE, "the node does not know this kind of request")),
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
        gid: &str,
        row: outbox::Start,
        turn: Option<&Arc<RowTurn>>,
    ) -> Result<(), Problem> {
        let scope = origin.scope();
        let mut request = wire::RunRequest::default();
        request.gid = Some(gid.into());
        if let Some(input) = row.input {
            handfast_saga::digits::set_input(&mut request, input.text())
                .map_err(|why| Problem::new(&codes::BAD_INPUT, format!("`input`: {why}")))?;
        }
        request.version = row.version;
        request.labels = row.labels;
        request.delay_ms = Some(self.time_left(origin, row.delay.as_deref(), row.delay_ms)?);
        request.wait = Some(wire::Wait::None);
        let terms = self.terms(&row.saga, row.version, &scope, 1).await?;
        let mut start = Start::new(&row.saga, request);
        start.origin = StartOrigin::Commit(terms);
        start.is_from_outbox = true;
        start.turn = turn.cloned();
        start.scope = scope;
        start.marked_route = row.marked_route;
        start.parent = row.parent;
        self.start_durably(start).await
    }

    async fn signal_for_row(&self, origin: &RowOrigin, row: outbox::Signal) -> Result<(), Problem> {
        let signal = wire::SendSignal { name: row.name, data: row.data.unwrap_or_default() };
        let scope = origin.scope();
        match self.transactions.api_within(&scope).signal(&row.gid, signal, &sender(origin)).await {
            Err(late) if late.wire().code == codes::TOO_LATE.name => {
                report_late(origin, &row.gid, "signal");
                Ok(())
            }
            sent => sent.map(drop),
        }
    }

    /// Aborts the newest try of a run, or cancels the delayed delivery of an earlier row.
    async fn cancel_for_row(
        &self,
        origin: &RowOrigin,
        mut row: outbox::Cancel,
    ) -> Result<(), Problem> {
        let scope = origin.scope();
        let api = self.transactions.api_within(&scope);
        let abort = OperatorCommand::Abort(wire::Because {
            reason: row.reason.clone().unwrap_or_default(),
        });
        let refusal = match api.command(&row.gid, abort, &sender(origin)).await {
            Ok(run) if run.outcome == wire::Outcome::Aborted => return Ok(()),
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
        let is_delayed_delivery = run.saga.is_none()
            && matches!(&run.branches[..], [only] if only.name == BRANCH && only.waiting.is_some());
        if is_delayed_delivery {
            let delivery = wire::CancelDelivery { branch: BRANCH.into() };
            match api.cancel(&row.gid, delivery, &sender(origin)).await {
                Err(late) if late.wire().code == codes::TOO_LATE.name => {}
                cancelled => return cancelled.map(drop),
            }
        }
        report_late(origin, &row.gid, "cancellation");
        Ok(())
    }

    /// Its future has a named type, because it contains itself.
    fn carry_out_again<'a>(
        &'a self,
        origin: &'a RowOrigin,
        text: &'a str,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        Box::pin(self.carry_out(origin, text, None))
    }
}

/// Stands for the token's name in the run's history.
fn sender(origin: &RowOrigin) -> String {
    format!("outbox of {}", origin.resource)
}

fn report_late(origin: &RowOrigin, gid: &str, request: &str) {
    let resource = &origin.resource;
    tracing::info!(gid, resource, request, "a row of an outbox table has come too late");
}
