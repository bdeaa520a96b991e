//! A block under a leased gid. The node hears of it when it ends, or needs more than sessions.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::runtime::Handle;

use super::{
    Database, Error, Joined,
    driver::Local as _,
    kept::Kept,
    lease::{self, Lease},
};
use crate::{
    Handfast, NotDone, Open, Outcome,
    open::{Role, progress::Progress},
    transaction::ms,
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
    /// The result, if a database has decided and all is committed.
    committed: Option<Box<wire::Transaction>>,
}

/// Each stage but `Open` is noted before its request is sent, which may then be cancelled.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Unopened,
    Opening,
    Open,
    Ending,
}

impl Leased {
    /// What a request must tell the node, unless the transaction is open there.
    pub fn end(&self) -> Option<Box<LeasedWork>> {
        let mut state = self.state.lock();
        (state.stage != Stage::Open).then(|| {
            state.stage = Stage::Ending;
            Box::new(state.work.clone())
        })
    }

    /// Whether the node has not heard of the block, and its first database could decide it.
    pub fn may_decide(&self) -> bool {
        let state = self.state.lock();
        state.stage == Stage::Unopened && state.work.sessions.len() <= 2
    }

    /// The node would refuse some names only when it is too late to tell the join.
    fn takes(&self, branch: &str, resource: &str) -> bool {
        let State { stage, work, .. } = &*self.state.lock();
        *stage == Stage::Unopened
            && self.lease.terms.sessions.contains_key(resource)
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

    pub fn pause(&self, handfast: &Handfast) {
        handfast.link.transport.leases.pause(&self.lease);
    }
}

impl Open {
    /// Begins a block without a request, if there is a lease for it.
    pub(crate) async fn lease(handfast: &Handfast, begin: &BeginTransaction) -> Option<Self> {
        let (lease, number) = lease::take(&handfast.link, begin).await?;
        let terms = &lease.terms;
        begin.sessions.values().all(|it| terms.sessions.contains_key(it)).then_some(())?;
        let gid = format!("{}{number}", terms.gid_prefix);
        let owner = uuid::Uuid::new_v4().simple().to_string();
        // `headers` cannot wait for the node's response, which has the same ticket.
        let hash = Sha256::digest(format!("{gid}/{owner}"));
        let secret = u128::from_be_bytes(std::array::from_fn(|at| hash[at]));
        let ticket = Some(Ticket::new(&gid, &format!("{secret:032x}")));
        let role = Role::Opener { owner: Some(owner), ticket, ack: begin.ack };
        let mut work = LeasedWork::default();
        work.secret.clone_from(&terms.secret);
        work.deadline = ms(lease.arrived.elapsed()) + terms.deadline_ms;
        let state = Mutex::new(State { stage: Stage::Unopened, work, committed: None });
        let (runtime, turn) = (Handle::current(), tokio::sync::Mutex::default());
        let mut open = Self::new(handfast.clone(), gid, role);
        *open.progress.lock() = Progress::new(begin, BTreeMap::new());
        open.leased = Some(Arc::new(Leased { lease, number, runtime, turn, state }));
        Some(open)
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
        if leased.takes(branch, resource) {
            let (session, decide) = leased.statements(resource);
            if D::Local::begin(&mut local, &session.begin).await.is_ok() {
                leased.state.lock().work.sessions.push(SessionBranch::new(branch, resource));
                self.progress.lock().unprepared_sessions += 1;
                return Ok(self.joined_with(local, (branch, resource), (session, decide), false));
            }
            leased.pause(&self.handfast);
        }
        drop(turn);
        if let Some(pool) = pool {
            drop(local);
            return self.join_at_node(branch, resource, pool, None).await;
        }
        D::Local::start_again(&mut local).await?;
        let session = self.session(branch, resource).await?;
        self.progress.lock().unprepared_sessions += 1;
        D::Local::begin(&mut local, &session.begin).await.inspect_err(|e| self.note_error(e))?;
        Ok(self.joined_with(local, (branch, resource), (session, Vec::new()), false))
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
            if matches!(state.stage, Stage::Open | Stage::Ending) {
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
        if let Some(leased) = self.leased.as_ref().filter(|it| it.state.lock().stage != Stage::Open)
        {
            let open = self.clone();
            leased.runtime.spawn(async move { open.open_at_node().await });
        }
    }

    /// Whether the node must open the transaction before it can commit it.
    pub(super) fn must_open(&self) -> bool {
        let has_calls = self.progress.lock().calls.count > 0;
        self.leased.as_ref().is_some_and(|leased| {
            let state = leased.state.lock();
            has_calls || state.stage == Stage::Opening || state.work.sessions.is_empty()
        })
    }

    /// Lets the first session's commit decide, if it is not prepared and all sessions are here.
    pub(super) async fn decide_in_database(&self, kept: &mut Vec<Kept>) -> Option<Outcome> {
        let leased = self.leased.as_ref().filter(|leased| leased.may_decide())?;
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
        leased.end();
        leased.state.lock().work.is_decide_sent = true;
        let ended = match (first.decide(letter).await, second) {
            (Ok(()), Some(second)) => second.commit().await,
            (Err(error), Some(second)) => {
                second.leave().await;
                Err(error)
            }
            (decided, None) => decided,
        };
        if let Err(error) = ended {
            self.note_failure(&error);
            if !super::is_refusal(&error) {
                leased.pause(&self.handfast);
            }
        } else {
            let committed = json!({ "gid": self.gid(), "outcome": "committed",
                                    "state": "committed", "branches": branches });
            leased.state.lock().committed = serde_json::from_value(committed).ok();
            leased.lease.report(&self.handfast.link, &sessions[0].resource, leased.number);
        }
        self.decision_of_database().await
    }

    /// The outcome, if `decide` was sent. After any error of it, only the node can tell.
    pub(crate) async fn decision_of_database(&self) -> Option<Outcome> {
        let (leased, mut commit) = (self.leased.as_ref()?, CommitTransaction::default());
        {
            let state = leased.state.lock();
            state.work.is_decide_sent.then_some(())?;
            if let Some(committed) = &state.committed {
                return Some(Outcome::Committed((**committed).clone()));
            }
        }
        (commit.ack, commit.leased) = (Some(AckWhen::Applied), leased.end());
        let outcome = self.decide("commit", &commit, self.commit_time(&commit)).await;
        Some(crate::block::or_unknown(&self.handfast, self.gid(), outcome))
    }
}
