//! Runs the statements of a committed branch again, after its database has lost them in a failover
//! or a restore. The other branches of the transaction have committed, so this repairs the mixed
//! outcome. The branch's mark (its row in the marker table) keeps the work from being done twice.
//! `BranchCall::rerun` calls this when the machine asks for it.

use std::time::Duration;

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Vote},
    work::{Sql, Work},
};
use handfast_participants::{Branch, Mark, Participant, Unreachable};

/// Most time for the statements of one branch.
const WITHIN: Duration = Duration::from_secs(30);

/// Does a branch's work under its own id and commits it, unless its mark is there.
///
/// Nothing is done twice, however often this is called: a mark can be written only once, so of two
/// concurrent calls one is rolled back. Returns `Ack::Heuristic` if the work cannot succeed now.
pub(super) async fn run_again(
    participant: &dyn Participant,
    branch: Branch,
    proof: Proof,
    sql: Sql,
) -> Ack {
    match mark(participant, &branch.id, &proof).await {
        Ok(Mark::Present) => return Ack::Finished,
        Ok(Mark::Missing) => {}
        Ok(Mark::Unknown) => {
            let why = "its database cannot tell whether the branch is there";
            return Ack::Heuristic(why.into());
        }
        Err(Unreachable(why)) => return Ack::Unsent(why),
    }
    participant.renew(&branch.id);
    let id = branch.id.clone();
    match participant.hold(branch, Work::Sql(sql), WITHIN).await.vote {
        Vote::Yes(proof) => match participant.commit_one_phase(id, proof).await {
            // The session ended before the commit.
            Ack::Heuristic(why) => Ack::Unknown(why),
            ack => ack,
        },
        Vote::ReadOnly => Ack::Heuristic("it finds nothing to write any more".into()),
        Vote::Lost(refusal) => Ack::Unknown(refusal.message),
        Vote::No(refusal) if refusal.cause.retryable() => Ack::Unknown(refusal.message),
        // The refusal may come from the branch's own mark, written by an earlier call that was
        // given up.
        Vote::No(refusal) => match mark(participant, &id, &proof).await {
            Ok(Mark::Present) => Ack::Finished,
            _ => Ack::Heuristic(format!("{}: {}", refusal.code, refusal.message)),
        },
    }
}

async fn mark(
    participant: &dyn Participant,
    branch: &BranchId,
    proof: &Proof,
) -> Result<Mark, Unreachable> {
    let marks = participant.marks(vec![(branch.clone(), proof.clone())]).await?;
    Ok(marks.first().copied().unwrap_or(Mark::Unknown))
}
