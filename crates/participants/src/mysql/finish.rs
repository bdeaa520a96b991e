//! The second phase on a session that did not do the first, and the search for how a branch ended.

use std::time::Duration;

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof},
};
use tokio::time::sleep;

use super::{
    Mysql, application, errors,
    marker::{Look, Marker},
    proof::{Origin, doubt},
    sessions::{Session, Stopped},
    xa,
};
use crate::within;

/// How long a session that owns the branch may take to go away by itself, in seconds. It does so
/// at once if its process died; one that is just committing needs the time for that.
const PATIENCE_S: u32 = 1;
/// How long a session that was killed may take to go away, in seconds.
const DYING_S: u32 = 3;
/// A session gives up its name lock shortly before it hands its branch to others.
pub(super) const HANDING_OVER: Duration = Duration::from_millis(10);

/// How a branch is to end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// It is prepared, and is to be committed.
    Commit,
    /// It is held, and is to be committed. Only its own session can do that; any other finds out
    /// whether it was.
    CommitOnePhase,
    RollBack,
}

impl End {
    /// The command that ends the branch on its own session.
    pub(super) fn command(self, branch: &BranchId) -> String {
        let xid = xa::xid(branch);
        match self {
            Self::Commit => format!("XA COMMIT {xid}"),
            Self::CommitOnePhase => format!("XA COMMIT {xid} ONE PHASE"),
            Self::RollBack => format!("XA ROLLBACK {xid}"),
        }
    }
}

impl Mysql {
    /// Ends a branch on any session.
    pub(super) async fn finish(&self, branch: &BranchId, proof: &Proof, end: End) -> Ack {
        let run = async {
            loop {
                let mut session = self.sessions.finish().await.map_err(|why| why.message)?;
                let ended = finish(&mut session, &self.marker, branch, proof, end).await;
                match &ended {
                    // Asking again is safe; the name lock waits for what may still be running.
                    Err(Stopped { error, .. }) if error.is_fatal() && session.reused => {
                        self.sessions.forget_idle();
                        continue;
                    }
                    Ok(Ack::Finished) if end != End::RollBack => {
                        self.witness.set(&branch.to_string(), &session.identity);
                    }
                    _ => {}
                }
                session.give_back();
                return Ok(ended.unwrap_or_else(|stopped| errors::not_finished(&stopped.error)));
            }
        };
        within(self.finish_timeout, run).await.unwrap_or_else(|why| Ack::Unknown(why.0))
    }
}

/// Ends a branch, or proves that it has ended so, or otherwise.
async fn finish(
    session: &mut Session,
    marker: &Marker,
    branch: &BranchId,
    proof: &Proof,
    end: End,
) -> Result<Ack, Stopped> {
    let command = (end != End::CommitOnePhase).then(|| end.command(branch));
    if let Some(command) = command.as_ref().filter(|_| session.server.detaches) {
        // No session owns a prepared branch here, so the answer can be trusted. The lock is for
        // those who ask meanwhile.
        let text = format!("{}; {command}; {}", xa::lock(branch, 0), xa::UNLOCK);
        if session.batch(&text).await.is_ok() {
            return Ok(Ack::Finished);
        }
    }
    let answer = settle(session, marker, (branch, proof), end, command).await;
    if !answer.as_ref().is_err_and(|stopped| stopped.error.is_fatal()) {
        // The answer is the same if this fails; then the session is not used again.
        session.is_tainted |= session.batch(xa::UNLOCK).await.is_err();
    }
    answer
}

/// As [`finish`], but the session keeps the name lock.
pub(super) async fn settle(
    session: &mut Session,
    marker: &Marker,
    (branch, proof): (&BranchId, &Proof),
    end: End,
    command: Option<String>,
) -> Result<Ack, Stopped> {
    let is_ours = take_over(session, branch, end).await?
        && (session.server.detaches || application::part(session, marker, branch).await?);
    if !is_ours {
        return Ok(Ack::Unknown("the session that works on it does not go away".into()));
    }
    if let Some(command) = command
        && let Err(stopped) = session.batch(&command).await
    {
        let code = errors::number(&stopped.error);
        if code != xa::NOTA && !errors::is_rolled_back(code) {
            return Err(stopped);
        }
    }
    let witness = Origin::parse(proof).and_then(|origin| origin.witness);
    Ok(match (end, marker.look(session, branch, witness.as_deref()).await?) {
        (End::RollBack, Look::Committed) => {
            Ack::Heuristic("it was committed: its mark is there".into())
        }
        (End::RollBack, Look::Missing(_) | Look::NoTable) | (_, Look::Committed) => Ack::Finished,
        (_, Look::Undecided) => Ack::Unknown(
            "its transaction is still open at the server, but not with us; if this stays, only a \
             restart of the server brings it back"
                .into(),
        ),
        (_, Look::Missing(found)) => match doubt(proof, &session.identity, &marker.table, found) {
            None => Ack::Heuristic("it was rolled back: its mark is not there".into()),
            Some(why) => Ack::Broken(why),
        },
        (_, Look::NoTable) => Ack::Broken(
            "the marker table does not exist, so nobody can tell whether it was committed; see the \
             setting `marker_table`"
                .into(),
        ),
    })
}

/// Takes the name lock of a branch; ends the session that holds it, if that does not go by itself.
async fn take_over(session: &mut Session, branch: &BranchId, end: End) -> Result<bool, Stopped> {
    if take(session, branch, 0).await? {
        return Ok(true);
    }
    // Work that is to be rolled back needs no time to end well.
    let mut taken = end != End::RollBack && take(session, branch, PATIENCE_S).await?;
    if !taken {
        xa::kill_owner(session, branch).await?;
        taken = take(session, branch, DYING_S).await?;
    }
    if taken && !session.server.detaches {
        sleep(HANDING_OVER).await;
    }
    Ok(taken)
}

async fn take(session: &mut Session, branch: &BranchId, wait_s: u32) -> Result<bool, Stopped> {
    Ok(xa::got_lock(&session.batch(&xa::lock(branch, wait_s)).await?))
}
