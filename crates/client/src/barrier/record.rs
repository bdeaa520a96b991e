//! The state of a branch in the barrier, and the rules. Nothing here uses a database.

use super::{Answer, CallKind, Error, Settled};

/// The row of a branch. It is empty when the branch is claimed for the first time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The result of the do or try: `done`, `refused`, or `barred` if an undo or `ask` came first.
    pub begun: Option<String>,
    /// The answer to the do or try.
    pub begun_answer: Option<Vec<u8>>,
    /// How the branch ended: `undone`, `empty` or `confirmed`.
    pub ended: Option<String>,
    /// The answer to the call that ended it.
    pub ended_answer: Option<Vec<u8>>,
}

/// How a call is handled.
#[derive(Debug, PartialEq, Eq)]
pub enum Meeting {
    /// Run its work.
    Work,
    /// Return this result, which is already recorded.
    Known(Settled),
    /// Record this new result, and return it.
    New(Settled),
}

#[derive(Clone, Copy)]
enum Begun {
    Done,
    Refused,
    Barred,
}

#[derive(Clone, Copy)]
enum Ended {
    Undone,
    Empty,
    Confirmed,
}

impl Row {
    /// Applies the rules. Cancel is handled like undo, and try like do. Ask returns the result of a
    /// do that is recorded, and otherwise bars the do, as an undo would.
    pub(super) fn meet(&mut self, kind: CallKind) -> Result<Meeting, Error> {
        let (begun, ended) = (self.begun()?, self.ended()?);
        Ok(match kind {
            CallKind::Do | CallKind::Try => match begun {
                None => Meeting::Work,
                // A node that was restored does not know of the undo, and would go on to commit.
                Some(Begun::Done) if matches!(ended, Some(Ended::Undone)) => {
                    Meeting::Known(Settled::Late)
                }
                Some(Begun::Done) => Meeting::Known(Settled::Done(recorded(&self.begun_answer))),
                Some(Begun::Refused) => {
                    Meeting::Known(Settled::Refused(recorded(&self.begun_answer)))
                }
                Some(Begun::Barred) => Meeting::Known(Settled::Late),
            },
            CallKind::Undo | CallKind::Cancel => match (ended, begun) {
                (Some(Ended::Undone), _) => {
                    Meeting::Known(Settled::Done(recorded(&self.ended_answer)))
                }
                (Some(Ended::Empty), _) => Meeting::Known(Settled::Empty),
                (Some(Ended::Confirmed), _) => Meeting::Known(Settled::Contradicted),
                (None, Some(Begun::Done)) => Meeting::Work,
                (None, Some(Begun::Refused | Begun::Barred) | None) => {
                    self.begun.get_or_insert_with(|| Begun::Barred.name().into());
                    self.ended = Some(Ended::Empty.name().into());
                    Meeting::New(Settled::Empty)
                }
            },
            CallKind::Confirm => match (ended, begun) {
                (Some(Ended::Confirmed), _) => {
                    Meeting::Known(Settled::Done(recorded(&self.ended_answer)))
                }
                (Some(Ended::Undone | Ended::Empty), _) => Meeting::Known(Settled::Contradicted),
                (None, Some(Begun::Done)) => Meeting::Work,
                (None, Some(Begun::Refused | Begun::Barred) | None) => {
                    Meeting::Known(Settled::Missing)
                }
            },
            CallKind::Ask => match begun {
                Some(Begun::Done) => Meeting::Known(Settled::Done(recorded(&self.begun_answer))),
                Some(Begun::Refused | Begun::Barred) => {
                    Meeting::Known(Settled::Refused(recorded(&self.begun_answer)))
                }
                None => {
                    self.begun = Some(Begun::Barred.name().into());
                    let answer = Answer { bytes: Vec::new(), repeated: false };
                    Meeting::New(Settled::Refused(answer))
                }
            },
        })
    }

    /// Records that the work is done.
    pub(super) fn done(&mut self, kind: CallKind, answer: &[u8]) {
        let end = match kind {
            CallKind::Do | CallKind::Try => {
                self.begun = Some(Begun::Done.name().into());
                self.begun_answer = Some(answer.into());
                return;
            }
            CallKind::Undo | CallKind::Cancel => Ended::Undone,
            CallKind::Confirm => Ended::Confirmed,
            CallKind::Ask => unreachable!("its meeting is never work"),
        };
        self.ended = Some(end.name().into());
        self.ended_answer = Some(answer.into());
    }

    /// Records that the work is refused, if that is final, and returns whether it is. Only a do or
    /// try can be refused for good, because what follows the decision must succeed in the end.
    pub(super) fn refused(&mut self, kind: CallKind, answer: &[u8]) -> bool {
        let for_good = matches!(kind, CallKind::Do | CallKind::Try);
        if for_good {
            self.begun = Some(Begun::Refused.name().into());
            self.begun_answer = Some(answer.into());
        }
        for_good
    }

    fn begun(&self) -> Result<Option<Begun>, Error> {
        let known = [Begun::Done, Begun::Refused, Begun::Barred];
        read(&self.begun, |name| known.into_iter().find(|begun| begun.name() == name))
    }

    fn ended(&self) -> Result<Option<Ended>, Error> {
        let known = [Ended::Undone, Ended::Empty, Ended::Confirmed];
        read(&self.ended, |name| known.into_iter().find(|ended| ended.name() == name))
    }
}

impl Begun {
    fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Refused => "refused",
            Self::Barred => "barred",
        }
    }
}

impl Ended {
    fn name(self) -> &'static str {
        match self {
            Self::Undone => "undone",
            Self::Empty => "empty",
            Self::Confirmed => "confirmed",
        }
    }
}

fn read<S>(text: &Option<String>, find: impl Fn(&str) -> Option<S>) -> Result<Option<S>, Error> {
    let unknown = |text: &String| find(text).ok_or_else(|| Error::UnknownState(text.clone()));
    text.as_ref().map(unknown).transpose()
}

fn recorded(answer: &Option<Vec<u8>>) -> Answer {
    Answer { bytes: answer.clone().unwrap_or_default(), repeated: true }
}
