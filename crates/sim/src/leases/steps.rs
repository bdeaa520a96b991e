//! The steps of each role, in the order of the node's `leases` and of the clients' procedure.

use super::{Case, Mistake, Role, Way};

/// One statement, one question to a database, or one record. A number is that of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The application begins a session.
    Begin(usize),
    /// Its statement checks the deadline. That of a decision also takes the cuts' lock.
    CheckTime(usize),
    /// It prepares a session.
    Prepare(usize),
    /// It commits the first session, which is not prepared.
    Decide,
    /// It commits a prepared session.
    Commit(usize),
    /// It returns success.
    Succeed,
    /// It reports the name as decided.
    Report,
    /// It gives up.
    GiveUp,
    /// The node checks a request against the lease, and has then heard of the name.
    Admit,
    /// It brings the decision of that request to the machine.
    Bring,
    /// It opens the transaction.
    Open,
    /// It takes the `:commit` of an open transaction.
    CommitOpen,
    /// It responds with the outcome, when no cut holds the commit.
    Respond,
    /// It reads the rows of the name, unless it has heard of it.
    ReadUnheard(usize),
    /// It reads them in any case.
    Read(usize),
    /// It asks for the mark that is in the other database.
    ReadOther,
    /// It records the commit that it has found.
    Record,
    /// It keeps the first database from deciding.
    Prevent,
    /// It looks whether the name has a second branch that has not ended.
    FindSecond,
    /// It records the abort, unless there is a decision.
    Abort,
    /// It closes the lease to requests.
    Close,
    /// It reads a database's clock, and lists its open and prepared branches.
    List(usize),
    /// It lets cuts leave out the lease.
    Clear,
    /// It ends the lease.
    EndLease,
    /// The orphan search finds a prepared branch of no active run, and looks for its lease.
    Suspect(usize),
    /// It reads the log.
    ReadLog(usize),
    /// It ends the branch as it has judged, if that is still prepared.
    Finish(usize),
    /// An operator finds prepared branches from before the loss of the log.
    FindLost,
    /// The operator's command looks for a mark.
    FindMark,
    /// A cut begins, and looks for leases.
    BeginCut,
    /// It takes the lock of the decisions.
    Hold,
    /// It closes the gates.
    CloseGates,
    /// It releases the lock, when its snapshots are open.
    Release,
}

pub(super) fn of(role: Role, case: Case) -> Vec<Step> {
    let mut steps = right(role, case.way);
    match case.mistake {
        Some(Mistake::Skips(of, step)) if of == role => steps.retain(|other| *other != step),
        Some(Mistake::Early(of, step, before)) if of == role => {
            steps.retain(|other| *other != step);
            let at = steps.iter().position(|other| *other == before);
            steps.insert(at.expect("the role takes that step"), step);
        }
        _ => {}
    }
    steps
}

fn right(role: Role, way: Way) -> Vec<Step> {
    use Step::{Clear, Close, EndLease, Finish, GiveUp, Prevent, ReadUnheard, Respond};
    let read =
        |step| if way.may_decide() { vec![step, Step::ReadOther, Step::Record] } else { vec![] };
    let each = |step: fn(usize) -> Step| Vec::from_iter((0..way.databases()).map(step));
    let read_all = |step| Vec::from_iter(each(step).into_iter().flat_map(read));
    let prevent = Vec::from_iter(way.may_decide().then_some(Prevent));
    let end = [prevent, vec![Step::FindSecond], read_all(Step::Read), vec![Step::Abort]].concat();
    match role {
        Role::Application => application(way),
        Role::GiveUp => [vec![GiveUp, Step::Admit, Step::Bring], end, vec![Respond]].concat(),
        Role::Abort => end,
        Role::ReadFirst => read(ReadUnheard(0)),
        Role::ReadSecond => read(ReadUnheard(1)),
        Role::EndLease => {
            let last_read = read_all(ReadUnheard);
            [vec![Close], each(Step::List), end, vec![Clear], last_read, vec![EndLease]].concat()
        }
        Role::FirstOrphan => vec![Step::Suspect(0), Step::ReadLog(0), Finish(0)],
        Role::SecondOrphan => vec![Step::Suspect(1), Step::ReadLog(1), Finish(1)],
        Role::EndLost => vec![Step::FindLost, Prevent, Step::FindMark, Finish(0), Finish(1)],
        Role::Cut => {
            let hold = vec![Step::BeginCut, Step::Hold];
            [hold, read(ReadUnheard(0)), vec![Step::CloseGates, Step::Release]].concat()
        }
    }
}

fn application(way: Way) -> Vec<Step> {
    use Step::{
        Admit, Begin, CheckTime, Commit, CommitOpen, Decide, Open, Prepare, Report, Succeed,
    };
    let begin: &[Step] = &[Begin(0), Begin(1)];
    let prepare: &[Step] = &[CheckTime(0), Prepare(0), CheckTime(1), Prepare(1)];
    let commit: &[Step] = &[Step::Respond, Commit(0), Commit(1)];
    match way {
        Way::Opened => [&[Open], begin, prepare, &[CommitOpen], commit].concat(),
        Way::Leased => [begin, prepare, &[Admit, Step::Bring], commit].concat(),
        Way::OpenedMidway => [begin, &[Admit, Open], prepare, &[CommitOpen], commit].concat(),
        Way::OneDecides => vec![Begin(0), CheckTime(0), Decide, Succeed, Report],
        Way::FirstDecides => {
            [begin, &prepare[2..], &[CheckTime(0), Decide, Commit(1), Succeed, Report]].concat()
        }
    }
}
