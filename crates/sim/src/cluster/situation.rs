//! What is worth telling of a world. A check must reach each, or it has not tested it.

use super::mistake::named;

named! {
    /// Something that has happened in a world.
    Situation {
        Killed: "a node is killed",
        Paused: "a node is paused",
        StoppedBeforeEffects: "a node is killed or paused between an append and its effects",
        Frozen: "an owner is paused for good, and holds the row lock",
        Hung: "a partition hangs",
        Cut: "a node is cut off from the store",
        Outage: "the store is down",
        Stalled: "replication stalls",
        NoStandby: "the primary has no synchronous standby",
        FailedOver: "the store fails over",
        UnreplicatedLost: "a fail-over loses rows that were visible",
        Restored: "the store is restored from a backup",
        Copied: "a copy of the store starts with a node of its own",
        Warned: "a wait for the standby is cancelled",
        FoundAgain: "a batch that is sent again is there already",
        StaleServer: "a deposed primary lacks an owner's last batch",
        TookOver: "a node takes over",
        LostRace: "another node was faster",
        Released: "an owner hands over",
        Deposed: "an owner is deposed",
        UnknownAppend: "the outcome of an append stays unknown",
        SawLater: "an owner finds a later epoch at a resource",
        LateCall: "a call of an old owner arrives after its successor's claim",
        Orphan: "an orphan is finished",
        LeaseKept: "a lease is renewed by the next owner",
        LostForward: "a forwarded request gets no answer",
        LossNoticed: "an owner stops, as the store has lost its batch",
        CopyNoticed: "an owner stops, as a resource has an epoch that the store lacks",
    }
}
