//! The rules of a cluster, each as the mistake of breaking it.

/// An enum whose variants are documented and named by one text.
macro_rules! named {
    ($(#[$doc:meta])* $name:ident { $($variant:ident: $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $(#[doc = $text] $variant,)*
        }

        impl $name {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Its text, for people.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }
    };
}
pub(crate) use named;

named! {
    /// A rule that nodes break on purpose.
    Mistake {
        NoEpoch: "An append does not check the epoch.",
        NoRowLock: "An append checks the epoch without locking the partition's row.",
        NoPrevious: "An append does not require the previous batch.",
        NoIds: "An append compares epochs and batches by number, without their ids.",
        ResentAsNew: "After a lost answer, the batch is sent with a new id.",
        ReadsBack: "After a lost answer, the batch is read back instead of sent again.",
        ResendWritesNothing: "An append that finds its batch writes nothing, and so does not wait.",
        WarningIsSuccess: "A warning is taken for success.",
        NoSynchronousCommit: "An append does not set `synchronous_commit`.",
        NoStandbyNeeded: "An append accepts a primary without a synchronous standby.",
        EffectsBeforeAnswer: "Effects leave before the append is acknowledged.",
        RollsBackUnknown: "After an append with an unknown outcome, its runs are rolled back.",
        UnknownIsAborted: "After an append with an unknown outcome, callers are told `aborted`.",
        SearchesUnknown: "The search for orphans judges a run whose append has no answer.",
        MissingIsLost: "A missing batch is taken for a loss, though the server may be deposed.",
        NoHeartbeat: "An idle owner appends nothing.",
        HeartbeatWhileHung: "An owner keeps its lease while a partition hangs.",
        OutageCounts: "Time in which the store did not answer counts as the owner's silence.",
        AnyEpochReplaced: "A take-over does not compare the epoch that it saw.",
        SameIdAgain: "A take-over without an answer is tried again with the same id.",
        BackendStays: "A take-over waits for the row lock of a paused owner.",
        ReadsBeforeChange: "The log is read before the epoch is changed.",
        ReadsBeforeAnswer: "The log is read before the change of the epoch is acknowledged.",
        LoadsAnywhere: "The log is read from a server that lacks the new epoch.",
        ReleaseStays: "A release still counts after the take-over.",
        JudgesLater: "An owner judges branches of later epochs.",
        LaterIsForeign: "A later epoch at a resource is taken for that of a copy.",
        LaterIsLookedUp: "A later epoch is taken for that of a copy if a read does not find it.",
        LaterIsReplaced: "An owner replaces the claim of a later epoch.",
        ClaimByNumber: "A claim is compared by its number, without its id.",
        ClaimByEpoch: "A claim does not tell how far its epoch had come.",
        CallsUnclaimed: "A resource is called before it is claimed.",
        AnswersFromMemory: "A turn without records answers without an append.",
        ConfirmsByRead: "A turn without records only reads the epoch.",
        ReadsAnywhere: "A read does not require the owner's last batch.",
        LeasesEnd: "Leases do not run in full again after a take-over.",
        StampsFromClock: "Stamps follow the new owner's clock, not the last batch.",
        LostForwardAborted: "A forwarded request without an answer is reported as `aborted`.",
        ForwardsAgain: "A forwarded request is forwarded again.",
    }
}
