//! The rules of a spread cluster, each as the mistake of breaking it, and what a check must reach.

use crate::cluster::named;

named! {
    /// A rule that nodes break on purpose.
    Mistake {
        NoFence: "An append does not check the share's epoch.",
        TakesHeld: "A take does not check that its blocks are still free.",
        ServesAll: "A share takes requests for blocks that it does not hold.",
        GivesUndecided: "A block leaves with a run that has no record.",
        GivesWhileCalling: "A block leaves while a call is under way.",
        GivesBeforeNotes: "A block is freed before its notes are written.",
        KeepsMachines: "A share keeps the machines of a block that has left.",
        LoadsBeforeTake: "Blocks are loaded before the take is acknowledged.",
        LoadsNothing: "Blocks are served without loading their open streams.",
        JudgesOthers: "A share judges the runs of other epochs.",
        JudgesActive: "A share judges a run that is active.",
        JudgesOlder: "The owner judges all epochs before its own.",
        JudgesUnknown: "The owner takes an epoch that its polled map lacks for ended.",
        ReadsBeforeEnd: "The owner reads the log before it confirms the end of an epoch.",
        OwnerLeavesOrphans: "The owner does not search for orphans.",
        ShareLeavesOrphans: "A share leaves its orphans to the owner.",
        LeavesClosed: "A branch of a closed stream is left to its holder.",
        CallsUnchecked: "A share does not read the claim.",
        ClaimByNumber: "A claim is compared by its number, without its id.",
        LaterClaimIsForeign: "A claim of a later epoch is taken for that of a copy.",
        LaterBranchIsForeign: "A branch of an epoch that the polled map lacks fences a share.",
        EndsOlderSessions: "The owner ends the sessions of all epochs before its own.",
        KeepsSessions: "The sessions of an ended epoch stay.",
        OneFloor: "A shard has one floor for all shares.",
        ReleasesEnded: "The owner releases the locks of ended epochs.",
        ReleasesOnRepeat: "The end of a repeated request releases the locks.",
        ReleasesByGid: "A release names the gid, not the token.",
        SweepsTries: "A sweep releases the lock of a run that is about to begin.",
        NoSweep: "A share does not sweep.",
        FirstIsEnough: "The first of a queue is called without getting its turn.",
        QueuePerShare: "A delivery waits only for those of its own share.",
        NumbersByClock: "A queue is ordered by the clocks of the nodes.",
        RefusalFails: "A share's refusal is passed on to the caller.",
        NotAttached: "A wait that a move has cut short is not attached again.",
        RepeatIsNew: "A repeated request says that its gid is new.",
        LostIsAborted: "A request without an answer is reported as `aborted`.",
        OwnClock: "Records have the time of the node's own clock.",
        IgnoresRecords: "The clock follows the store's, but not the newest record.",
    }
}

named! {
    /// Something that has happened in a world. A check must reach each, or it has not tested it.
    Situation {
        Joined: "a share joins",
        Left: "a share has given all away, and leaves",
        Killed: "a share is killed",
        Paused: "a share is paused",
        StoppedBeforeEffects: "a share is killed or paused between an append and its effects",
        Ended: "a silent share is ended",
        Deposed: "a share finds that it was ended",
        NewOwner: "another node becomes the owner",
        ClockBack: "the store's clock goes back",
        Copied: "a copy of the store claims the resources",
        CopyNoticed: "a share stops, as the claim is not of its store",
        Gave: "blocks are given away",
        KeptForRun: "a draining block waits for a run without a record",
        ServedAgain: "a draining block is served again",
        LostRace: "another share has taken a block first",
        Adopted: "an open transaction comes to another share",
        Attached: "a wait that a move has cut short is attached again",
        LostAnswer: "a request gets no answer",
        OwnOrphan: "a share finishes an orphan of its own",
        Orphan: "the owner finishes an orphan of an ended epoch",
        SessionEnded: "a session of an ended epoch is ended",
        BelowFloor: "a shard refuses a late prepare below its floor",
        Swept: "a sweep releases a lock",
        Overtaken: "a lower number of a queue becomes visible after a turn was given",
    }
}
