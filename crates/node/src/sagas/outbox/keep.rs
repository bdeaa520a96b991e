//! The transaction that keeps an outbox row: it has one delivery at the resource `sagas`, whose
//! body is the request. Its input says where the row has come from, and no edit can change that.

use handfast_node_base::{
    platform::{context::Unlimited, scope::Hide as _},
    problem::{Problem, codes},
};
use handfast_node_coordinator::{Begin, checks::Trace, start_deliveries::OUTBOX};
use handfast_saga::SAGAS;
use handfast_wire::{self as wire, outbox::Request};
use serde::{Deserialize, Serialize};

use super::{RowOrigin, RowToStore, RowTurn, deliveries::escape_json, digest, may_pass};
use crate::sagas::Definitions;

/// After this time of retries the transaction is stuck. The retries go on, slowly.
const STUCK_AFTER_MS: u64 = 10_000;
const RETRY_PAUSE_MS_MAX: u64 = 30_000;

#[derive(Serialize, Deserialize)]
struct KeptInput {
    outbox_row: RowOrigin,
    /// The row's text, if it cannot be the body: it is no JSON object, or too long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request: Option<String>,
}

impl Definitions {
    /// Returns when the log has the transaction that keeps the row.
    pub(super) async fn keep_row(&self, row: &RowToStore) -> Result<(), Problem> {
        let mut body = handfast_saga::json(&row.text).ok().filter(serde_json::Value::is_object);
        body.iter_mut().for_each(escape_json);
        let with_body = body.and_then(|body| self.plan_kept(row, Some(body)).ok());
        let request = with_body.is_none().then(|| row.text.clone());
        let mut begin = with_body.map_or_else(|| self.plan_kept(row, None), Ok)?;
        let input = KeptInput { outbox_row: row.origin.clone(), request };
        if let Some(terms) = &mut begin.terms {
            terms.input = serde_json::to_string(&input).expect("text keys only");
        }
        self.commit_for_row(begin, &row.text, None).await
    }

    fn plan_kept(
        &self,
        row: &RowToStore,
        body: Option<serde_json::Value>,
    ) -> Result<Begin, Problem> {
        let request = Request::parse(&row.text).ok();
        let gid = request.as_ref().and_then(|request| row.origin.gid_of(request));
        let call =
            wire::Call { body, ..wire::Call::new(OUTBOX, &format!("/{}", row.origin.resource)) };
        // A start behind a signal that waits for this very start would never be made.
        let is_ordered = matches!(request, Some(Request::Signal(_) | Request::Cancel(_)));
        let order_key = gid.as_ref().filter(|_| is_ordered).map(|gid| digest(&[gid]));
        let mut wanted = wire::TransactionRequest::default();
        wanted.gid = Some(row.gid.clone());
        wanted.branches = vec![wire::Branch {
            name: "request".into(),
            resource: SAGAS.into(),
            kind: Some(wire::BranchKind::Deliver),
            act: Some(call),
            retry: Some(wire::Retry {
                within_ms: Some(STUCK_AFTER_MS),
                cap_ms: Some(RETRY_PAUSE_MS_MAX),
                ..Default::default()
            }),
            order_key: order_key.map(|digest| format!("@outbox:{digest}")),
            ..wire::Branch::default()
        }];
        // Support finds the row by the labels that its run would have had.
        let given = match request {
            Some(Request::Start(start)) => start.labels,
            Some(Request::Deliver(delivery)) => delivery.labels,
            _ => wire::Labels::new(),
        };
        let own = [("outbox", Some(row.origin.resource.clone())), ("for", gid)];
        for (name, text) in
            own.into_iter().filter_map(|(name, it)| Some((name.into(), it?))).chain(given)
        {
            let mut labels = wanted.labels.clone();
            labels.entry(name).or_insert(text);
            if let Ok(labels) = handfast_saga::labels::checked(labels) {
                wanted.labels = labels;
            }
        }
        self.transactions.unscoped().plan_transaction(wanted, &Trace::default(), &Unlimited)
    }

    /// Begins a transaction of one delivery, and returns when its commit is in the log. The same
    /// text is the same transaction, although its time may be another one by now.
    pub(super) async fn commit_for_row(
        &self,
        mut begin: Begin,
        text: &str,
        turn: Option<&RowTurn>,
    ) -> Result<(), Problem> {
        begin.fingerprint = format!("outbox {}", digest(&[text]));
        if let Some(terms) = &mut begin.terms {
            terms.is_from_outbox = true;
        }
        let api = self.transactions.coordinator().api();
        if let Some(turn) = turn {
            turn.wait().await?;
        }
        let end_turn = || turn.into_iter().for_each(RowTurn::end);
        let view = api.check_and_send(begin, &Trace::default(), &end_turn).await?;
        match view.outcome {
            wire::Outcome::Committed => Ok(()),
            wire::Outcome::Aborted => {
                let why = view.reason.map(|reason| reason.message).unwrap_or_default();
                Err(Problem::new(&codes::WRONG_STATE, format!("`{}` has aborted: {why}", view.gid)))
            }
            wire::Outcome::Unknown => {
                let detail = format!("it is not known whether `{}` is stored", view.gid);
                Err(Problem::new(&codes::UNKNOWN, detail))
            }
        }
    }

    /// Makes the delivery of the transaction `gid`, which keeps a row.
    pub(in crate::sagas) async fn carry_out_kept(
        &self,
        gid: &str,
        body: &str,
    ) -> Result<(), Problem> {
        let plan =
            self.transactions.coordinator().api().stored_run(gid).await?.and_then(|it| it.plan);
        let terms = plan.as_ref().map(|plan| &plan.terms);
        let terms = terms.filter(|terms| terms.is_from_outbox && terms.saga.is_none());
        let input = terms.and_then(|terms| serde_json::from_str::<KeptInput>(&terms.input).ok());
        let KeptInput { outbox_row, request } = input.ok_or_else(|| {
            Problem::new(&codes::WRONG_WORK, "this transaction keeps no row of an outbox table")
        })?;
        let text = request.as_deref().filter(|_| body.is_empty()).unwrap_or(body);
        Box::pin(self.carry_out(&outbox_row, text, None)).await.map_err(|mut problem| {
            problem.hide(&outbox_row.scope());
            // The row's transaction shows no cure, and a restored node may have lost the saga.
            if problem.wire().code == codes::NO_SUCH_SAGA.name {
                problem.wire_mut().detail += "; apply it, or start or restart its worker";
            }
            // The saga may yet be stored, and the start of the run may be in a later row.
            let missing = [&codes::NO_SUCH_SAGA, &codes::NO_SUCH_TRANSACTION];
            problem.wire_mut().retryable =
                may_pass(&problem) || missing.iter().any(|code| problem.wire().code == code.name);
            problem
        })
    }
}
