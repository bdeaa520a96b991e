//! Commands of callers and operators to a transaction that has begun.
//!
//! This file finds the branch that a command names, passes the command to its handler, and handles
//! `:commit` and `:abort` itself.
//!
//! What must hold:
//!
//! * Every command is answered once. One that is not possible in the present state is refused with
//!   a reason.
//! * A command that changes the plan or declares an outcome is forced, with its reason and author,
//!   before it is answered.
//!
//! | command | handler |
//! |---|---|
//! | retry, edit | [`retry_and_edit`], [`edit_rules`] |
//! | resolve | [`resolve`], [`resolve_items`], [`correct_output`] |
//! | cancel, reschedule, extend | [`cancel`], [`reschedule`], [`extend`] |
//! | restart, erase | [`restart_saga`], [`erase`] |
//! | rerun | `recover/lost_branches.rs` |
//! | signal, reply | `steps/signals.rs`, `steps/later_replies.rs` |

pub(super) mod cancel;
pub(super) mod correct_output;
pub(super) mod edit_rules;
pub(super) mod erase;
pub(super) mod extend;
pub(super) mod reschedule;
pub(super) mod resolve;
pub(super) mod resolve_items;
pub(super) mod restart_saga;
pub(super) mod retry_and_edit;

use alloc::{boxed::Box, string::String, vec::Vec};

use crate::{
    id::RequestId,
    transaction::{
        AckWhen, Answer, CommitRequest, Index, Known, NextTry, Reason, WAITERS_MAX,
        commands::{resolve::Resolution, restart_saga::CALLER_ABORT},
        index,
        steps::no_return::PAST_NO_RETURN,
        transition::Transition,
    },
    vote::{Cause, JsonText},
    work::Work,
};

/// A command to a transaction. It names the branch, so that one visit to the machine is enough.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Command {
    /// Commit a transaction that is held or open.
    Commit,
    /// The same, with the owner, its reports, or a later answer.
    CommitWith(Box<CommitRequest>),
    /// Abort a transaction that is not decided.
    Abort,
    /// The same, for a reason that may be gone in another try.
    AbortRetryable,
    /// Retry waiting branches now.
    Retry {
        /// The branch; all branches if absent.
        branch: Option<String>,
        /// Whether its service gets the call with a new idempotency key.
        fresh_key: bool,
    },
    /// Replace the calls of a branch, and retry it.
    Edit {
        /// The name of the branch.
        branch: String,
        /// Its new calls.
        work: Work,
        /// They use the outputs of these branches, in ascending order.
        uses: Vec<Index>,
    },
    /// Declare a branch finished.
    Resolve {
        /// The name of the branch.
        branch: String,
        /// Whether the branch was seen committed at the participant.
        committed: bool,
        /// Resolve the branch even if it can still end by itself.
        anyway: bool,
    },
    /// Declare a step done before the decision, and give it the output that later branches use.
    /// Or [correct](Known::takes_corrected_output) the output of a step that is done.
    ResolveWithOutput {
        /// The name of the step.
        branch: String,
        /// Its output, as JSON.
        output: JsonText,
    },
    /// Run branches again that were lost by their databases.
    Rerun {
        /// The branch; all lost branches if absent.
        branch: Option<String>,
    },
    /// End the wait for a signal, now or when its turn comes.
    Signal {
        /// The signal's name.
        name: String,
        /// Its data as JSON, which become the wait's output; empty for none.
        data: JsonText,
        /// The time now, in ms since 1970. A timeout that is over by then comes first.
        now_ms: u64,
    },
    /// Tell the result of a step whose service may reply later.
    Reply {
        /// The step.
        branch: String,
        /// Whether it is the result of the undo.
        undo: bool,
        /// The output as JSON, or the reason of a refusal.
        result: Result<JsonText, String>,
        /// The time now, in ms since 1970. A timeout that is over by then comes first.
        now_ms: u64,
    },
    /// Cancel a delayed delivery of which no call has arrived.
    Cancel {
        /// The delivery.
        branch: String,
    },
    /// Move the time at which a wait ends or times out, or at which a delivery is due.
    Reschedule {
        /// The branch that waits.
        branch: String,
        /// The new time, in ms since 1970.
        until_ms: u64,
        /// The time now, in ms since 1970. A timeout that is over by then comes first.
        now_ms: u64,
    },
    /// Record that this try follows an aborted run of a saga, unless one is recorded already.
    Restart(Box<NextTry>),
    /// The same, unless the run was cancelled after it had aborted.
    RestartUnlessCancelled(Box<NextTry>),
    /// Record that a run which can abort no more is not wanted.
    CancelLate,
    /// Move the deadline.
    Extend {
        /// By how much, in ms.
        by_ms: u64,
    },
    /// Erase the data of a finished run.
    Erase,
}

impl Command {
    /// Its name, as in the API.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Commit | Self::CommitWith(_) => "commit",
            Self::Abort | Self::AbortRetryable | Self::CancelLate => "abort",
            Self::Retry { .. } => "retry",
            Self::Edit { .. } => "edit",
            Self::Resolve { .. } | Self::ResolveWithOutput { .. } => "resolve",
            Self::Rerun { .. } => "rerun",
            Self::Signal { .. } => "signal",
            Self::Reply { .. } => "reply",
            Self::Cancel { .. } => "cancel",
            Self::Reschedule { .. } => "reschedule",
            Self::Restart(_) | Self::RestartUnlessCancelled(_) => "restart",
            Self::Extend { .. } => "extend",
            Self::Erase => "erase",
        }
    }

    /// Whether it asks to commit.
    pub fn is_commit(&self) -> bool {
        matches!(self, Self::Commit | Self::CommitWith(_))
    }

    /// Whether it asks to abort.
    pub fn is_abort(&self) -> bool {
        matches!(self, Self::Abort | Self::AbortRetryable)
    }

    /// The branch that it names, if any.
    pub fn branch(&self) -> Option<&str> {
        match self {
            Self::Commit | Self::CommitWith(_) | Self::Abort | Self::AbortRetryable => None,
            Self::Signal { .. } | Self::Extend { .. } | Self::CancelLate | Self::Erase => None,
            Self::Restart(_) | Self::RestartUnlessCancelled(_) => None,
            Self::Retry { branch, .. } | Self::Rerun { branch } => branch.as_deref(),
            Self::Edit { branch, .. }
            | Self::Resolve { branch, .. }
            | Self::ResolveWithOutput { branch, .. }
            | Self::Reply { branch, .. }
            | Self::Reschedule { branch, .. }
            | Self::Cancel { branch } => Some(branch),
        }
    }
}

impl Transition<'_> {
    /// Carries out a command. `reason` says why it was given, and by whom.
    pub(crate) fn on_command(&mut self, request: RequestId, command: Command, reason: String) {
        let branch = match command.branch().map(|name| self.branch_named(name)).transpose() {
            Ok(branch) => branch,
            Err(refusal) => return self.answer(request, refusal),
        };
        // Commands that need a branch always have one.
        let named_branch = branch.unwrap_or_default();
        match command {
            Command::Commit => self.commit_command(request, &CommitRequest::default()),
            Command::CommitWith(commit) => self.commit_command(request, &commit),
            Command::Abort => self.abort_command(request, reason, Cause::Business),
            Command::AbortRetryable => self.abort_command(request, reason, Cause::Passing),
            Command::Retry { fresh_key, .. } => {
                self.retry_command(request, branch, fresh_key.then_some(reason));
            }
            Command::Edit { work, uses, .. } => {
                self.edit_command(request, named_branch, work, uses, reason)
            }
            Command::Resolve { committed, anyway, .. } => {
                self.resolve_command(
                    request,
                    named_branch,
                    Resolution { committed, anyway, reason },
                );
            }
            Command::ResolveWithOutput { output, .. } => {
                self.resolve_with_output(request, named_branch, output, reason);
            }
            Command::Rerun { .. } => self.rerun_command(request, branch, reason),
            Command::Signal { name, data, now_ms } => {
                self.signal_command(request, &name, data, now_ms)
            }
            Command::Reply { undo, result, now_ms, .. } => {
                self.reply_command(request, named_branch, undo, result, now_ms);
            }
            Command::Cancel { .. } => self.cancel_command(request, named_branch, reason),
            Command::Reschedule { until_ms, now_ms, .. } => {
                self.reschedule_command(request, named_branch, until_ms, now_ms, reason);
            }
            Command::Restart(next) => self.restart_command(request, next, reason),
            Command::RestartUnlessCancelled(next) => {
                self.restart_unless_cancelled(request, next, reason);
            }
            Command::CancelLate => self.late_cancel_command(request, reason),
            Command::Erase => self.erase_command(request, reason),
            Command::Extend { by_ms } => self.extend_command(request, by_ms, reason),
        }
    }

    /// The index of the branch with this name, or the answer that refuses the command.
    fn branch_named(&self, name: &str) -> Result<Index, Answer> {
        let Some(known) = self.known else {
            return Err(match &self.live.voting {
                None => Answer::NoSuchTransaction,
                Some(voting) if voting.is_held() => {
                    Answer::WrongState("it is held, and waits for `:commit` or `:abort`")
                }
                Some(_) => Answer::WrongState("it is preparing, and nothing is decided yet"),
            });
        };
        let at = known.branches.iter().position(|branch| branch.name == name);
        at.map(index).ok_or(Answer::NoSuchBranch)
    }

    /// Releases a held run or seals an open one, so that it commits if all branches vote yes. For a
    /// decided run it only reports the outcome.
    fn commit_command(&mut self, request: RequestId, commit: &CommitRequest) {
        match &mut self.live.voting {
            Some(voting) if !voting.may_be_committed_by(commit) => {
                self.answer(request, Answer::NotOwner);
            }
            Some(voting) if !voting.hold && !voting.open && !voting.was_open() => {
                self.answer(request, Answer::WrongState("it prepares, and is not held"));
            }
            Some(_) if self.live.waiters.len() >= WAITERS_MAX => {
                self.answer(request, Answer::Busy);
            }
            Some(voting) => {
                // The caller's `:commit` may come before the last vote. Then the transaction is no
                // longer held.
                voting.hold = false;
                let wrong_report =
                    voting.join_report_mismatch(&commit.joined).filter(|_| voting.open);
                self.answer_or_wait(request, commit.ack);
                match wrong_report {
                    Some(reason) => self.abort_if_possible(reason),
                    None => self.seal(),
                }
            }
            None if self.known.is_some() => self.answer_or_wait(request, commit.ack),
            None => self.answer(request, Answer::NoSuchTransaction),
        }
    }

    /// Aborts an undecided run if that is still possible. For a decided run it only reports the
    /// outcome.
    fn abort_command(&mut self, request: RequestId, reason: String, cause: Cause) {
        if self.run_past_no_return().is_some() {
            return self.answer(request, Answer::WrongState(PAST_NO_RETURN));
        }
        if self.live.voting.is_some() {
            let reason = Reason::from_coordinator(None, CALLER_ABORT, reason, cause);
            self.abort_if_possible(reason.clone());
            return match self.live.voting {
                Some(_) => self.answer_or_wait(request, AckWhen::Decided),
                None => self.answer(request, Answer::Aborted(reason)),
            };
        }
        match self.known {
            None => self.answer(request, Answer::NoSuchTransaction),
            Some(Known { decision: None, .. }) => {
                self.answer(request, Answer::WrongState("deciding"));
            }
            Some(_) => self.answer_or_wait(request, AckWhen::Decided),
        }
    }
}
