//! The rules that a driver of key lines could break.

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    ClaimAfterCount,
    LaterClaimsIgnored,
    EarlierRunsIgnored,
    NoFlush,
    SlotsNotRead,
    CountsBeforeReading,
    MissingEmpty,
    BlocksIgnored,
    NoSecondClaim,
    NoNews,
    NewsOnce,
    NoLook,
    ClaimKept,
    SlotKept,
    CancelledStays,
}
