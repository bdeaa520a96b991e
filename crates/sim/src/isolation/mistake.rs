//! The rules of isolation, each as the mistake of breaking it, and the situations that test them.

use crate::cluster::named;

named! {
    /// A rule that the node breaks on purpose.
    Mistake {
        NoGates: "No isolation: a reader asks each database without a cut.",
        NoWait: "A snapshot does not wait for earlier commits.",
        NoHold: "Later commits are not held.",
        EntersLater: "Commits enter their gates after the turn of the decision.",
        ClosesLater: "A cut closes its gates one after the other.",
        LeavesWhenSent: "A commit leaves its gate when it is sent.",
        LeavesWhenFailed: "A commit without an answer leaves its gate.",
        MixedLeaves: "A branch that was rolled back by hand leaves its gate.",
        MixedForgotten: "A restart forgets a branch that was rolled back by hand.",
        RecoveryPasses: "The commits of a recovery do not enter their gates.",
        OnePhasePasses: "A one-phase commit is not held.",
        OpensWhenAsked: "A gate opens when the snapshot is requested.",
        LateCounts: "A snapshot counts though its gate has opened at the time limit.",
        KeepsSnapshots: "The next try of a cut keeps the snapshots that are open.",
        NoLimit: "A cut holds commits without a time limit.",
        OneOwnerSuffices: "A snapshot opens before all owners have taken the cut.",
        CommitsMeanwhile: "Between two owners' cuts, the first decides plain transactions.",
        ReleasesMeanwhile: "Between two owners' cuts, the first decides serializable ones.",
        NoLocks: "No isolation: transactions take no resource locks.",
        PredicateIsKeyed: "A read by a predicate shares the lock.",
        SelectIsKeyed: "A read of one row that keeps no row lock shares the lock.",
        OneKeyedSuffices: "One keyed branch of two at a resource shares the lock.",
        ReleasesAtVote: "A branch that wrote nothing releases the lock at its vote.",
        ReleasesAtDecision: "Locks are released at the decision to commit.",
        ReleasesAtFirst: "The first commit of two at a resource releases the lock.",
        ReleasesWhenFailed: "A commit without an answer releases the lock.",
        ReleasesAtRerun: "A run after a conflict has no locks.",
        RecoveryHoldsNothing: "The commits of a recovery do not count as holders.",
        LocksOfOwner: "Each owner has resource locks of its own.",
        AbortKeepsLocks: "An abort releases no lock.",
    }
}

named! {
    /// Something that must happen in some world, or the check proves nothing about it.
    Situation {
        Held: "a commit is held",
        CutWaits: "a cut waits for a commit",
        SeveralCuts: "several cuts at one gate",
        CutExpires: "a cut reaches its time limit",
        CutBlocked: "a commit fails during a cut",
        CutRefused: "a cut is refused",
        CutOfTwoOwners: "a cut of two owners is read",
        OwnerPauses: "an owner waits for the other's cut",
        Recovered: "a restart finds a commit",
        LateCommit: "a commit of the old node is applied",
        Down: "a database is down",
        Mixed: "a branch is rolled back by hand",
        OnePhase: "a one-phase commit",
        Rerun: "a serializable transaction runs again",
        Shared: "two transactions share a lock",
        LockWaits: "a transaction waits for a lock",
        LockRefused: "a wait for a lock is too long",
    }
}
