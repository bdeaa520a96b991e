//! The transaction that keeps an outbox row: it has one delivery at the resource `sagas`, whose
//! body is the request. Its input says where the row has come from, and no edit can change that.

use handfast_core::plan::Plan;
use handfast_node_base::{
    platform::{context::Unlimited, scope::Hide as _},
    problem::{Problem, codes},
};
use handfast_node_coordinator::{
    Begin,
    checks::Trace,
    start_deliveries::{LOST_ROW, OUTBOX},
};
use handfast_saga::SAGAS;
use handfast_wire::{self as wire, outbox::Request};
use serde::{Deserialize, Serialize};

use super::{
    CarryOutRow, RowOrigin, RowResult, RowToStore, RowTurn, carry_out::WithoutEffect,
    deliveries::escape_json, digest, may_pass,
};
use crate::sagas::Definitions;

/// After this time of retries the transaction is stuck. The retries go on, slowly.
const STUCK_AFTER_MS: u64 = 10_000;
const RETRY_PAUSE_MS_MAX: u64 = 30_000;

/// Of the starts that wait for one saga, only the first is tried, so it can be tried often.
const SAGA_PAUSE_MS_MAX: u64 = 1_000;
/// The label of a start that waits for its saga.
pub(super) const AWAITED_SAGA: &str = "awaits";

/// Why a row is kept.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeptBecause {
    /// It may be carried out later, as when its run exists. Signals and cancellations keep their
    /// order until then.
    #[default]
    Untried,
    /// It is carried out, and must be recognised if a restore of the database brings it back.
    Done(RowResult),
    /// It is refused, so it has no place in any order.
    Refused,
    /// Its text is not as the application has written it.
    NoUtf8,
    /// It starts a gid that the rows before it have cancelled, and would pass for a repeat.
    GidIsCancelled(String),
    /// It waits for this saga, behind the earlier starts that do.
    AwaitsSaga(String),
    /// The log has lost what became of it.
    Lost,
}

#[derive(Serialize, Deserialize)]
pub(super) struct KeptInput {
    pub(super) outbox_row: RowOrigin,
    /// The row's text, if it cannot be the body: it is no JSON object, or too long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request: Option<String>,
    #[serde(default)]
    pub(super) because: KeptBecause,
    /// For a start that waits for its saga: a cancellation that may still be in the table then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cancellation: Option<Box<CarryOutRow>>,
}

impl KeptInput {
    pub(super) fn of(plan: &Plan) -> Option<Self> {
        let terms =
            Some(&plan.terms).filter(|terms| terms.is_from_outbox && terms.saga.is_none())?;
        serde_json::from_str(&terms.input).ok()
    }

    /// The request, given the body of the transaction's call.
    pub(super) fn text<'a>(&'a self, body: &'a str) -> &'a str {
        self.request.as_deref().filter(|_| body.is_empty()).unwrap_or(body)
    }
}

impl Definitions {
    /// Returns when the log has the transaction that keeps the row.
    pub(super) async fn keep_row(&self, row: &RowToStore, turn: &RowTurn) -> Result<(), Problem> {
        let is_utf8 = !matches!(row.because, KeptBecause::NoUtf8);
        let mut body = handfast_saga::json(&row.text)
            .ok()
            .filter(|it: &serde_json::Value| it.is_object() && is_utf8);
        body.iter_mut().for_each(escape_json);
        let with_body = body.and_then(|body| self.plan_kept(row, Some(body)).ok());
        let request = with_body.is_none().then(|| row.text.clone());
        let mut begin = with_body.map_or_else(|| self.plan_kept(row, None), Ok)?;
        let because = row.because.clone();
        let cancellation =
            row.cancellation.clone().filter(|_| matches!(because, KeptBecause::AwaitsSaga(_)));
        let input = KeptInput { outbox_row: row.origin.clone(), request, because, cancellation };
        if let Some(terms) = &mut begin.terms {
            terms.input = serde_json::to_string(&input).expect("text keys only");
        }
        self.commit_for_row(begin, &row.text, Some(turn)).await
    }

    fn plan_kept(
        &self,
        row: &RowToStore,
        body: Option<serde_json::Value>,
    ) -> Result<Begin, Problem> {
        let request = Request::parse(&row.text).ok();
        let gid = Some(row.about().to_owned()).filter(|gid| !gid.is_empty());
        let call =
            wire::Call { body, ..wire::Call::new(OUTBOX, &format!("/{}", row.origin.resource)) };
        // A start behind a signal that waits for this very start would never be made.
        let is_ordered = matches!(request, Some(Request::Signal(_) | Request::Cancel(_)));
        let (order_key, cap_ms) = match (&row.because, &gid) {
            (KeptBecause::AwaitsSaga(saga), _) => {
                (Some(digest(&[&row.origin.resource, saga])), SAGA_PAUSE_MS_MAX)
            }
            (KeptBecause::Untried, Some(gid)) if is_ordered => {
                (Some(digest(&[gid])), RETRY_PAUSE_MS_MAX)
            }
            _ => (None, RETRY_PAUSE_MS_MAX),
        };
        let mut wanted = wire::BeginTransaction {
            gid: Some(row.gid.clone()),
            branches: vec![wire::Branch {
                name: "request".into(),
                resource: SAGAS.into(),
                kind: Some(wire::BranchKind::Deliver),
                act: Some(call),
                retry: Some(wire::Retry {
                    within_ms: Some(STUCK_AFTER_MS),
                    cap_ms: Some(cap_ms),
                    ..Default::default()
                }),
                order_key: order_key.map(|digest| format!("@outbox:{digest}")),
                ..wire::Branch::default()
            }],
            ..Default::default()
        };
        // Support finds the row by the labels that its run would have had.
        let given = match request {
            Some(Request::Start(start)) => start.labels,
            Some(Request::Deliver(delivery)) => delivery.labels,
            _ => wire::Labels::new(),
        };
        let cause = match &row.because {
            _ if row.origin.is_lost => (LOST_ROW, Some("true".into())),
            KeptBecause::AwaitsSaga(saga) => (AWAITED_SAGA, Some(saga.clone())),
            KeptBecause::Done(Some(WithoutEffect::Dropped)) => ("result", Some("dropped".into())),
            KeptBecause::Done(Some(WithoutEffect::Unused)) => ("result", Some("unused".into())),
            KeptBecause::Done(Some(WithoutEffect::TooLate)) => ("result", Some("too_late".into())),
            _ => ("result", None),
        };
        let own = [("outbox", Some(row.origin.resource.clone())), ("for", gid), cause];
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
        let input = plan.as_deref().and_then(KeptInput::of).ok_or_else(|| {
            Problem::new(&codes::WRONG_WORK, "this transaction keeps no row of an outbox table")
        })?;
        if matches!(input.because, KeptBecause::Lost) {
            self.check_resumed(gid, input.text(body)).await?;
        }
        Box::pin(self.carry_out_input(&input, body)).await.map_err(|mut problem| {
            problem.hide(&input.outbox_row.scope());
            // The row's transaction shows no cure, and a restored node may have lost the saga.
            if problem.wire().code == codes::NO_SUCH_SAGA.name {
                problem.wire_mut().detail += "; apply it, or start or restart its worker";
            }
            problem.wire_mut().retryable = may_come_later(&problem);
            problem
        })
    }

    async fn carry_out_input(&self, input: &KeptInput, body: &str) -> Result<(), Problem> {
        let (origin, text) = (&input.outbox_row, input.text(body));
        let request = Request::parse(text).ok();
        let gid = request.as_ref().and_then(|request| origin.gid_of(request));
        match (&input.because, &gid) {
            (KeptBecause::Done(_), _) => return Ok(()),
            (KeptBecause::NoUtf8, _) if body.is_empty() => {
                let detail = "the row's `request` is no UTF-8; give the right text with an edit";
                return Err(Problem::new(&codes::WRONG_SHAPE, detail));
            }
            (KeptBecause::GidIsCancelled(cancelled), Some(gid)) if gid == cancelled => {
                let detail = format!(
                    "`{gid}` has a run, which an earlier row has cancelled; give this start \
                     another gid, or drop it if it is a repeat"
                );
                return Err(Problem::new(&codes::OTHER_CONTENT, detail));
            }
            _ => {}
        }
        let done = match (request, gid) {
            (Some(Request::Start(start)), Some(gid)) => {
                let cancellation = input.cancellation.as_deref();
                self.start_before_waiting_rows((origin, text), (&start, &gid), cancellation).await
            }
            _ => match self.carry_out((origin, text), None, None).await {
                // Its transaction can get no label any more, and must not look as if it had worked.
                Ok(Some(WithoutEffect::TooLate)) => {
                    let detail = "the cancellation has come too late; drop this row";
                    Err(Problem::new(&codes::TOO_LATE, detail))
                }
                done => done.map(drop),
            },
        };
        match (done, &input.because) {
            // A stuck delivery would hold up the starts behind it.
            (Err(problem), KeptBecause::AwaitsSaga(_)) if !may_come_later(&problem) => {
                let mut row =
                    self.read_row(origin.clone(), text.as_bytes()).kept(KeptBecause::Refused);
                row.gid = format!("{}row-{}", origin.prefix(), digest(&[&row.gid]));
                let stored = self.store_rows(vec![row], false).await.pop();
                let unknown =
                    || Problem::new(&codes::UNKNOWN, "it is not known whether the row is kept");
                stored.ok_or_else(unknown)?.1
            }
            (done, _) => done,
        }
    }
}

/// The saga may yet be stored, and the start of the run may be in a later row.
pub(crate) fn may_come_later(problem: &Problem) -> bool {
    let missing = [&codes::NO_SUCH_SAGA, &codes::NO_SUCH_TRANSACTION];
    may_pass(problem) || missing.iter().any(|code| problem.wire().code == code.name)
}
