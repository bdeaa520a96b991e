//! The database of one branch, and the participant that calls it. It also stands for a service.

use handfast_core::vote::{Ack, Cause, Proof, Refusal, Reply, Vote};

use super::{Check, Content, Message, Mistake, Part, State};

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Database {
    pub work: Work,
    /// The committed row under the mark's key.
    pub row: Option<Row>,
}

/// The local transaction. While there is one, it holds its locks and the mark's key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Work {
    #[default]
    None,
    Open,
    Prepared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Row {
    /// The work is committed.
    Mark,
    /// The work can never begin.
    Barring,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Call {
    Prepare,
    Commit,
    Abort,
    /// The second statement of a session's abort. The application may act between the two.
    Bar,
    Do,
    Undo,
}

pub(super) fn refusal(code: &str) -> Refusal {
    Refusal { code: code.into(), message: String::new(), cause: Cause::Passing }
}

impl Check {
    pub(super) fn begin(&self, database: &mut Database) {
        self.reach_if(database.row == Some(Row::Barring), "a late begin is refused");
        let is_ignored = database.row == Some(Row::Mark) && self.is_wrong(Mistake::MarkWithoutKey);
        if database.row.is_none() || is_ignored {
            database.work = Work::Open;
        }
    }

    pub(super) fn arrive(&self, state: &mut State, Message(at, content): &Message) {
        let Content::Call(call) = content else { return };
        let database = &mut state.databases[usize::from(*at)];
        let answer = match (self.case.branches[usize::from(*at)], call) {
            (Part::Session, Call::Prepare) => Content::Vote(self.check_vote(database)),
            (_, Call::Prepare) => Content::Vote(database.prepare()),
            (_, Call::Commit) => Content::Ack(database.commit()),
            (Part::Session, Call::Abort) => {
                if database.work == Work::Prepared {
                    database.work = Work::None;
                }
                Content::Call(Call::Bar)
            }
            (_, Call::Bar) => Content::Ack(self.bar(database)),
            (_, Call::Do) => Content::Reply(match database.row.get_or_insert(Row::Mark) {
                Row::Mark => Reply::Done(Proof::default()),
                Row::Barring => Reply::Refused(refusal("service_refused")),
            }),
            (_, Call::Abort | Call::Undo) => {
                *database = Database { work: Work::None, row: Some(Row::Barring) };
                Content::Ack(Ack::Finished)
            }
        };
        state.network.insert(Message(*at, answer));
    }

    fn check_vote(&self, database: &mut Database) -> Vote {
        if database.work != Work::Prepared && !self.is_wrong(Mistake::VoteNotChecked) {
            return Vote::No(refusal("not_prepared"));
        }
        if self.is_wrong(Mistake::CommitsAtTheVote) {
            database.commit();
        }
        Vote::Yes(Proof::default())
    }

    fn bar(&self, database: &mut Database) -> Ack {
        if database.work != Work::None {
            self.reach_if(true, "the barring row waits");
            return match self.is_wrong(Mistake::BarNotAwaited) {
                true => Ack::Finished,
                false => Ack::InProgress(1),
            };
        }
        if !self.is_wrong(Mistake::NoBarringRow) {
            database.row.get_or_insert(Row::Barring);
        }
        match database.row {
            Some(Row::Mark) => Ack::Heuristic(String::new()),
            _ => Ack::Finished,
        }
    }

    fn is_wrong(&self, mistake: Mistake) -> bool {
        self.case.mistake == Some(mistake)
    }
}

impl Database {
    fn prepare(&mut self) -> Vote {
        if self.row.is_some() {
            return Vote::No(refusal("refused"));
        }
        self.work = Work::Prepared;
        Vote::Yes(Proof::default())
    }

    fn commit(&mut self) -> Ack {
        if self.work == Work::Prepared {
            *self = Self { work: Work::None, row: Some(Row::Mark) };
        }
        match self.row {
            Some(Row::Mark) => Ack::Finished,
            _ => Ack::Heuristic(String::new()),
        }
    }
}
