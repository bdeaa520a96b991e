//! The rules that the draining of an outbox table could break.

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    DeleteFirst,
    LeftRowDeleted,
    DeleteByNumber,
    NumberAsIdentity,
    NoIdentity,
    DirtyRead,
    FloorAtHighest,
    WritersListedEarly,
    SettledAfterRead,
    FloorPassesLeftRow,
    FloorPassesFullPage,
    NoReset,
    NoSurvey,
    OneWave,
    LaneNotBlocked,
    BlockedRowBlocksNothing,
}
