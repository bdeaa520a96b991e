//! A block under a leased gid. The node hears of it when it ends, or needs more than sessions.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::runtime::Handle;

use super::{Database, Error, Joined, driver::Local as _, kept::Kept, lease::Lease};
use crate::{
    Handfast, NotDone, Open, Outcome,
    connection::http::{Answer, Call},
    transactions::{
        open::{Role, progress::Progress},
        transaction::ms,
    },
    wire::{
        self, AckWhen, BeginTransaction, CommitTransaction, LeasedWork, OpenLeased, Session,
        SessionBranch, join::Ticket,
    },
};

const SESSIONS_MAX: usize = 10;
const NAME_BYTES_MAX: usize = 64;

pub(crate) struct Leased {
    lease: Arc<Lease>,
    number: u16,
    runtime: Handle,
    /// Held while a session begins, and while the node is told, so that it hears of each session.
    pub turn: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

struct State {
    stage: Stage,
    work: LeasedWork,
}

/// A stage is noted before its request or statement is sent, which may then be cancelled.
enum Stage {
    /// The node has not heard of the block.
    Leased,
    /// `:open` may have arrived.
    Opening,
    /// The node has the transaction.
    Open,
    /// `decide` may have arrived, so the second session must not be rolled back.
    Deciding,
    /// `:commit` or `:abort` may have arrived, in place of `:open`.
    Ending,
    /// A database has decided, and all is committed.
    Ended(Box<wire::Transaction>),
}

/// How a block commits.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Path {
    /// The node decides a transaction that is open there.
    Open,
    /// The node decides, and hears of the transaction only then.
    Leased,
    /// The first session's commit decides.
    Database,
}

impl Leased {
    /// What a request must tell the node, unless the transaction is open there.
    pub fn end(&self) -> Option<Box<LeasedWork>> {
        let mut state = self.state.lock();
        let mut work = state.work.clone();
        match state.stage {
            Stage::Open | Stage::Ended(_) => return None,
            Stage::Deciding => work.is_decide_sent = true,
            Stage::Leased | Stage::Opening | Stage::Ending => state.stage = Stage::Ending,
        }
        Some(Box::new(work))
    }

    fn is_open(&self) -> bool {
        matches!(self.state.lock().stage, Stage::Open)
    }

    /// The node would refuse some names only when it is too late to tell the join.
    fn takes(&self, branch: &str, resource: &str) -> bool {
        let State { stage, work, .. } = &*self.state.lock();
        matches!(stage, Stage::Leased)
            && self.lease.has(resource)
            && work.sessions.len() < SESSIONS_MAX
            && work.sessions.iter().all(|other| other.name != branch)
            && (1..=NAME_BYTES_MAX).contains(&branch.len())
            && branch.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    }

    /// The statements of the next session, and those with which it can decide.
    fn statements(&self, resource: &str) -> (Session, Vec<String>) {
        let (templates, work) = (&self.lease.terms.sessions, &self.state.lock().work);
        let first = work.sessions.first().map_or(resource, |first| &first.resource);
        let fill = |text: &String| {
            text.replace("{{number}}", &self.number.to_string())
                .replace("{{deadline}}", &work.deadline.to_string())
                .replace("{{first}}", &templates[first].letter)
                .replace("{{index}}", &work.sessions.len().to_string())
        };
        let mut session = templates[resource].session.clone();
        let Session { id, begin, prepare, reset, commit, .. } = &mut session;
        for text in [begin, prepare, reset, commit].into_iter().flatten().chain([id]) {
            *text = fill(text);
        }
        let decide = templates[resource].decide.iter().filter(|_| work.sessions.is_empty());
        (session, decide.map(fill).collect())
    }

    /// Gives up the lease if the node may no longer know it.
    pub fn note_response(&self, call: &Call) {
        let is_served = |answer: &Answer| {
            answer.status < 300 || answer.problem().is_some_and(|it| it.transaction.is_some())
        };
        if !self.is_open() && !call.last.as_ref().is_ok_and(is_served) {
            self.lease.give_up();
        }
    }
}

impl Open {
    /// Begins a block without a request.
    pub(crate) fn under_lease(
        handfast: &Handfast,
        begin: &BeginTransaction,
        lease: Arc<Lease>,
        number: u16,
    ) -> Self {
        let terms = &lease.terms;
        let gid = format!("{}{number}", terms.gid_prefix);
        let owner = uuid::Uuid::new_v4().simple().to_string();
        // `headers` cannot wait for the node's response, which has the same ticket.
        let hash = Sha256::digest(format!("{gid}/{owner}"));
        let secret = u128::from_be_bytes(std::array::from_fn(|at| hash[at]));
        let ticket = Some(Ticket::new(&gid, &format!("{secret:032x}")));
        let role = Role::Opener { owner: Some(owner), ticket, ack: begin.ack };
        let work = LeasedWork {
            secret: terms.secret.clone(),
            deadline: ms(lease.arrived.elapsed()) + terms.deadline_ms,
            ..Default::default()
        };
        let state = Mutex::new(State { stage: Stage::Leased, work });
        let (runtime, turn) = (Handle::current(), tokio::sync::Mutex::default());
        let mut open = Self::new(handfast.clone(), gid, role);
        *open.progress.lock() = Progress::new(begin, BTreeMap::new());
        open.leased = Some(Arc::new(Leased { lease, number, runtime, turn, state }));
        open
    }

    /// How the block commits, if it adds nothing more.
    pub(super) fn path(&self) -> Path {
        let Some(leased) = &self.leased else { return Path::Open };
        let state = leased.state.lock();
        let templates = &leased.lease.terms.sessions;
        let may_decide = |first: &SessionBranch| !templates[&first.resource].decide.is_empty();
        match (&state.stage, state.work.sessions.as_slice()) {
            (Stage::Opening | Stage::Open, _) | (_, []) => Path::Open,
            (Stage::Deciding | Stage::Ended(_), _) => Path::Database,
            (Stage::Leased, [first] | [first, _]) if may_decide(first) => Path::Database,
            (Stage::Leased | Stage::Ending, _) => Path::Leased,
        }
    }

    /// Begins a session with the lease's statements if it can, and otherwise with the node's.
    pub(super) async fn join_leased<D: Database>(
        &self,
        leased: &Leased,
        (branch, resource): (&str, &str),
        database: D,
    ) -> Result<Joined<D::Local>, Error> {
        if !leased.takes(branch, resource)
            || leased.lease.terms.sessions[resource].session.database != D::DIALECT
        {
            return self.join_at_node(branch, resource, database, None).await;
        }
        self.progress.lock().start_leased_session(branch, resource);
        let pool = database.pool();
        // Before the turn, because this can wait for another session of the block to end.
        let mut local = database.connect().await.inspect_err(|e| self.note_error(e))?;
        let turn = leased.turn.lock().await;
        let is_tried = leased.takes(branch, resource);
        if is_tried {
            let (session, decide) = leased.statements(resource);
            if D::Local::begin(&mut local, &session.begin).await.is_ok() {
                leased.state.lock().work.sessions.push(SessionBranch::new(branch, resource));
                self.progress.lock().unprepared_sessions += 1;
                return Ok(self.joined_with(local, branch, (session, decide), false));
            }
        }
        drop(turn);
        let joined = if let Some(pool) = pool {
            drop(local);
            self.join_at_node(branch, resource, pool, None).await?
        } else {
            D::Local::start_again(&mut local).await?;
            let session = self.session(branch, resource).await?;
            self.progress.lock().unprepared_sessions += 1;
            D::Local::begin(&mut local, &session.begin)
                .await
                .inspect_err(|e| self.note_error(e))?;
            self.joined_with(local, branch, (session, Vec::new()), false)
        };
        // Only now is the lease known to be at fault, and not the application's connection.
        if is_tried {
            leased.lease.give_up();
        }
        Ok(joined)
    }

    /// Makes an ordinary open transaction of a leased one.
    pub(crate) async fn open_at_node(&self) -> Result<(), NotDone> {
        let (Some(leased), Role::Opener { owner: Some(owner), .. }) = (&self.leased, &*self.role)
        else {
            return Ok(());
        };
        let (_turn, mut wanted) = (leased.turn.lock().await, OpenLeased::default());
        {
            let mut state = leased.state.lock();
            if !matches!(state.stage, Stage::Leased | Stage::Opening) {
                return Ok(());
            }
            state.stage = Stage::Opening;
            (wanted.owner, wanted.leased) = (owner.clone(), state.work.clone());
        }
        match self.decide("open", &wanted, Duration::ZERO).await? {
            Outcome::Unknown(opened) if opened.is_running() => {
                leased.state.lock().stage = Stage::Open;
                Ok(())
            }
            outcome => Err(NotDone::of(outcome)),
        }
    }

    /// For a call to another service. The node lets that service wait until it is done.
    pub(crate) fn open_in_background(&self) {
        if let Some(leased) = self.leased.as_ref().filter(|it| !it.is_open()) {
            let open = self.clone();
            leased.runtime.spawn(async move { open.open_at_node().await });
        }
    }

    /// Whether the node must open the transaction before it can commit it.
    pub(super) fn must_open(&self) -> bool {
        let has_calls = self.progress.lock().calls.count > 0;
        has_calls || self.path() == Path::Open
    }

    /// Lets the first session's commit decide, if it is not prepared and all sessions are here.
    pub(super) async fn decide_in_database(&self, kept: &mut Vec<Kept>) -> Option<Outcome> {
        let leased = self.leased.as_ref().filter(|_| self.path() == Path::Database)?;
        let sessions = leased.state.lock().work.sessions.clone();
        let at = kept.iter().position(Kept::is_decider).filter(|_| kept.len() == sessions.len())?;
        let (first, second) = (kept.remove(at), kept.pop());
        let templates = &leased.lease.terms.sessions;
        let letter = sessions.get(1).map_or("", |second| &templates[&second.resource].letter);
        let ids = [&first].into_iter().chain(&second).map(|kept| &kept.session.id);
        let branches = Vec::from_iter(sessions.iter().zip(ids).map(|(it, id)| {
            json!({ "name": it.name, "resource": it.resource, "id": id, "session": true,
                    "state": "finished" })
        }));
        leased.state.lock().stage = Stage::Deciding;
        let decided = first.decide(letter).await;
        if decided.as_ref().is_err_and(|error| !super::is_refusal(error)) {
            leased.lease.give_up();
        }
        let ended = match (decided, second) {
            (Ok(()), Some(second)) => second.commit().await,
            (Err(error), Some(second)) => {
                second.leave().await;
                Err(error)
            }
            (decided, None) => decided,
        };
        if let Err(error) = ended {
            self.note_failure(&error);
        } else {
            let committed = json!({ "gid": self.gid(), "outcome": "committed",
                                    "state": "committed", "branches": branches });
            leased.state.lock().stage =
                serde_json::from_value(committed).map_or(Stage::Deciding, Stage::Ended);
            leased.lease.report(&self.handfast.link, &sessions[0].resource, leased.number);
        }
        self.decision_of_database().await
    }

    /// The outcome, if `decide` was sent. After any error of it, only the node can tell.
    pub(crate) async fn decision_of_database(&self) -> Option<Outcome> {
        let (leased, mut commit) = (self.leased.as_ref()?, CommitTransaction::default());
        match &leased.state.lock().stage {
            Stage::Ended(committed) => return Some(Outcome::Committed((**committed).clone())),
            Stage::Deciding => {}
            Stage::Leased | Stage::Opening | Stage::Open | Stage::Ending => return None,
        }
        (commit.ack, commit.leased) = (Some(AckWhen::Applied), leased.end());
        let outcome = self.decide("commit", &commit, self.commit_time(&commit)).await;
        Some(crate::transactions::block::or_unknown(&self.handfast, self.gid(), outcome))
    }
}
