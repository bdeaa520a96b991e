//! Stores the request of an outbox row in the log, so that the row can be deleted.
//!
//! A good start becomes its run, and a good delivery a transaction with that delivery. Every other
//! row is *kept*: it becomes a transaction whose one delivery carries out the request, unless that
//! has happened. So a row that cannot be carried out yet gets retries, and a bad one is a stuck
//! transaction that an operator can mend. Each way can be repeated, because the gid depends on the
//! row alone.

mod carry_out;
mod deliveries;
mod keep;
mod lost;
mod turns;
mod waiting;

use std::{borrow::Cow, collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use handfast_node_base::{
    platform::{cluster::node_calls::Call, scope::Scope},
    problem::{Problem, codes},
};
use handfast_wire::outbox::Request;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};

pub(crate) use self::{
    carry_out::{CarryOutRow, RowResult},
    keep::{KeptBecause, may_come_later},
    lost::CopiedRow,
    turns::{RowLane, RowTurn},
    waiting::WaitingRows,
};
use super::Definitions;

/// With more sleeping calls than this, a node takes the next rows of a backlog only after a pause.
/// So rows stay in their table while runs are slow, but a resource that is down stops no others.
const SLEEPING_CALLS_WITHOUT_PAUSE: usize = 2_048;
const PAUSE_MAX: Duration = Duration::from_millis(250);
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Where a request comes from, and so what it may do.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RowOrigin {
    /// The resource whose table has the row.
    pub(crate) resource: String,
    pub(crate) id: String,
    #[serde(default)]
    pub(crate) number: i64,
    /// When the row was inserted, by the clock of the transactions.
    pub(crate) written_at_ms: u64,
    /// That of the resource's `outbox_token`.
    pub(crate) scope: Option<Scope>,
    /// Whether it is the copy of a row that the node took in the lost period of its log.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_lost: bool,
}

/// A row on its way to the node that holds its gid.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RowToStore {
    number: i64,
    origin: RowOrigin,
    text: String,
    /// The gid of the run, of the delivery's transaction, or of the one that keeps the row.
    gid: String,
    is_kept: bool,
    #[serde(default)]
    pub(crate) because: KeptBecause,
    lanes: Vec<RowLane>,
    /// A cancellation of its gid, which must precede its first call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cancellation: Option<Box<CarryOutRow>>,
    #[serde(skip)]
    pub(crate) kind: RowKind,
}

/// What a row asks for, as far as the reader of its table must know it.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum RowKind {
    #[default]
    Invalid,
    /// `saga` is its name, and the version if the row has one.
    Start {
        saga: String,
        is_stored: bool,
    },
    Delivery,
    Signal,
    Cancellation,
}

/// The number of a row, and whether it is stored.
type StoredRow = (i64, Result<(), Problem>);

/// Stores rows at the holder of their gids.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoreRows {
    rows: Vec<RowToStore>,
    /// Whether further rows wait in the table.
    is_backlog: bool,
}

impl Call for StoreRows {
    const NAME: &'static str = "store-outbox-rows";
    const MAY_REPEAT: bool = true;
    type Response = Vec<(i64, Option<handfast_wire::Problem>)>;
}

impl StoreRows {
    /// Carries it out at a share.
    pub(crate) async fn at(
        self,
        definitions: &Definitions,
    ) -> Result<<Self as Call>::Response, Problem> {
        let coordinator = definitions.transactions.coordinator();
        coordinator.role().check_holds(self.rows.iter().map(|row| &*row.gid))?;
        let end = Instant::now() + PAUSE_MAX;
        while self.is_backlog
            && coordinator.api().sleeping_calls() > SLEEPING_CALLS_WITHOUT_PAUSE
            && Instant::now() < end
        {
            sleep(LOOK_EVERY).await;
        }
        let store = async |(row, turn): (&RowToStore, RowTurn)| {
            let turn = Arc::new(turn);
            let stored = match row.is_kept {
                true => Box::pin(definitions.keep_row(row, &turn)).await,
                false => {
                    let (request, cancellation) =
                        ((&row.origin, &*row.text), row.cancellation.clone());
                    Box::pin(definitions.carry_out(request, cancellation, Some(&turn)))
                        .await
                        .map(drop)
                }
            };
            // A row that was stored before may not have waited for its turn.
            if stored.is_ok() && turn.wait().await.is_ok() {
                turn.end();
            }
            (row.number, stored.err().map(|problem| problem.wire().clone()))
        };
        let turns = RowTurn::of_rows(self.rows.iter().map(RowToStore::lanes));
        Ok(join_all(self.rows.iter().zip(turns).map(store)).await)
    }
}

impl RowOrigin {
    fn scope(&self) -> Scope {
        self.scope.clone().unwrap_or_default()
    }

    fn prefix(&self) -> &str {
        let prefixes = self.scope.as_ref().and_then(Scope::prefixes);
        prefixes.and_then(<[String]>::first).map_or("outbox-", String::as_str)
    }

    /// The gid of a start or a delivery.
    fn gid_or_own(&self, given: Option<&String>) -> String {
        given.cloned().unwrap_or_else(|| format!("{}{}", self.prefix(), self.id))
    }

    /// The run or transaction that a request is about.
    fn gid_of(&self, request: &Request) -> Option<String> {
        match request {
            Request::Start(start) => Some(self.gid_or_own(start.gid.as_ref())),
            Request::Deliver(delivery) => Some(self.gid_or_own(delivery.gid.as_ref())),
            Request::Signal(signal) => Some(signal.gid.clone()),
            Request::Cancel(cancel) => Some(cancel.gid.clone()),
            _ => None,
        }
    }
}

impl RowToStore {
    pub(crate) fn number(&self) -> i64 {
        self.number
    }

    pub(crate) fn lanes(&self) -> &[RowLane] {
        &self.lanes
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.is_kept
    }

    /// The run or transaction that it is about; empty if it is invalid.
    pub(crate) fn about(&self) -> &str {
        if let Some(RowLane::Gid(gid)) = self.lanes.first() { gid } else { "" }
    }

    pub(crate) fn is_signal_or_cancellation(&self) -> bool {
        matches!(self.kind, RowKind::Signal | RowKind::Cancellation)
    }

    /// That of the transaction that keeps it. An application can write any id, so it is a digest.
    pub(crate) fn kept_gid(&self) -> String {
        format!("{}row-{}", self.origin.prefix(), digest(&[&self.origin.id, &self.text]))
    }

    /// The same row, for a transaction that keeps it.
    pub(crate) fn kept(self, because: KeptBecause) -> Self {
        Self { gid: self.kept_gid(), is_kept: true, because, ..self }
    }

    /// Gives a start its place among those that wait for the same saga.
    pub(crate) fn join_starts_of(&mut self, saga: &str) {
        let resource = handfast_saga::SAGAS.into();
        self.lanes.push(RowLane::OrderKey { resource, key: saga.into() });
    }

    pub(crate) fn set_cancellation(&mut self, row: &Self) {
        self.cancellation = Some(Box::new(CarryOutRow::new(&row.origin, &row.text)));
    }
}

impl Definitions {
    /// Finds out where and in which order a row is to be stored.
    pub(crate) fn read_row(&self, origin: RowOrigin, bytes: &[u8]) -> RowToStore {
        let text = String::from_utf8_lossy(bytes);
        let is_utf8 = matches!(text, Cow::Borrowed(_));
        let request = Request::parse(&text).ok().filter(|_| is_utf8);
        let gid = request.as_ref().and_then(|request| origin.gid_of(request));
        let mut row = RowToStore {
            number: origin.number,
            origin,
            text: text.into_owned(),
            lanes: Vec::from_iter(gid.clone().map(RowLane::Gid)),
            gid: gid.unwrap_or_default(),
            is_kept: false,
            because: KeptBecause::Untried,
            cancellation: None,
            kind: RowKind::Invalid,
        };
        row.kind = match request {
            Some(Request::Start(start)) => {
                row.lanes.extend(self.lanes_of_start(&start, &row.gid));
                let is_stored = self.sagas.version(&start.saga, start.version).is_some();
                let version = start.version.map(|it| format!("@{it}")).unwrap_or_default();
                RowKind::Start { saga: start.saga + &version, is_stored }
            }
            Some(Request::Deliver(delivery)) => {
                let resource = delivery.resource;
                row.lanes.extend(delivery.order_key.map(|key| RowLane::OrderKey { resource, key }));
                RowKind::Delivery
            }
            Some(Request::Signal(_)) => RowKind::Signal,
            Some(Request::Cancel(_)) => RowKind::Cancellation,
            _ if is_utf8 => return row.kept(KeptBecause::Refused),
            _ => return row.kept(KeptBecause::NoUtf8),
        };
        row
    }

    /// Brings a signal or a cancellation to its run, after those that have waited for that run.
    pub(crate) async fn apply_row(&self, row: &RowToStore) -> Result<RowResult, Problem> {
        self.apply_waiting(self.waiting_rows(row.about()).await?).await?;
        Box::pin(self.carry_out((&row.origin, &row.text), None, None)).await
    }

    /// Whether the log has a transaction with this gid.
    pub(crate) async fn has_gid(&self, gid: &str) -> Result<bool, Problem> {
        self.transactions.unscoped().exists(gid).await
    }

    /// Returns the results that are known. A row without one may be stored or not.
    pub(crate) async fn store_rows(
        &self,
        rows: Vec<RowToStore>,
        is_backlog: bool,
    ) -> Vec<StoredRow> {
        let call = |rows| StoreRows { rows, is_backlog };
        let gid: fn(&RowToStore) -> &str = |row| &row.gid;
        let role = self.transactions.coordinator().role();
        let responses = role.call_holders((rows, gid), call, |rows| call(rows).at(self)).await;
        let results = responses.into_iter().flatten().flatten().flatten();
        results.map(|(number, it)| (number, it.map_or(Ok(()), |it| Err(it.into())))).collect()
    }

    /// The locks and the key for which the run of a start may wait.
    fn lanes_of_start(&self, start: &handfast_wire::outbox::Start, gid: &str) -> Vec<RowLane> {
        let saga = self.sagas.version(&start.saga, start.version);
        let Some(saga) = saga.filter(|it| handfast_saga::queues::keeps_order(&it.saga.definition))
        else {
            return Vec::new();
        };
        let input =
            start.input.as_ref().and_then(|input| handfast_saga::request(input.text()).ok());
        let Ok(run) = saga.begin(Some(gid.into()), input) else { return Vec::new() };
        let api = self.transactions.coordinator().api();
        let input = run.input.as_ref().filter(|_| api.has_concurrency(&start.saga));
        let key = |input| handfast_saga::queues::key_of_run(&saga.saga.definition, input, gid).ok();
        let key = input
            .and_then(key)
            .flatten()
            .map(|key| RowLane::QueueKey { saga: start.saga.clone(), key });
        // A lane that is named twice would make the row wait for itself.
        let locks = BTreeSet::from_iter(run.locks);
        locks.into_iter().map(RowLane::Lock).chain(key).collect()
    }
}

/// Whether the same row may be stored later, so that it must stay in its table until then.
pub(crate) fn may_pass(problem: &Problem) -> bool {
    let problem = problem.wire();
    problem.retryable || problem.status >= 500 || problem.code == codes::ON_HOLD.name
}

/// 32 hexadecimal digits.
fn digest(texts: &[&str]) -> String {
    let digest = Sha256::digest(serde_json::to_vec(texts).expect("a list of texts"));
    digest[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}
