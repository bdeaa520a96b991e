//! One-line texts of inputs, records and effects: for golden traces, the simulator and the log.

use core::fmt::{self, Display, Formatter};

use crate::{
    id::RunId,
    plan::{CallContext, Kind, Plan, Planned, Verb},
    rules::{Rules, Time, Verdict},
    transaction::{
        Answer, Branch, Case, Command, Decision, Effect, Input, Late, PauseChange, Reason, Receipt,
        Record, Timer, Tried, Voted, views::trace_history::write_history_record,
    },
    vote::{Ack, Reply, RetryAfter, Vote},
};

impl Display for RunId {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.number)
    }
}

impl Display for Timer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Votes(run) => write!(f, "votes {run}"),
            Self::Retry(run, branch) => write!(f, "retry {run} #{branch}"),
            Self::Lead(run) => write!(f, "lead {run}"),
            Self::Deadline(run) => write!(f, "deadline {run}"),
            Self::ExtendedDeadline(run, number) => write!(f, "deadline {run} extension {number}"),
            Self::Due(run, branch, round) => write!(f, "due {run} #{branch} round {round}"),
        }
    }
}

impl Display for Vote {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Yes(proof) if proof.0.is_empty() => f.write_str("yes"),
            Self::Yes(proof) => write!(f, "yes {}", proof.0),
            Self::ReadOnly => f.write_str("read-only"),
            Self::No(refusal) => write!(f, "no {}", refusal.code),
            Self::Lost(refusal) => write!(f, "lost {}", refusal.code),
        }
    }
}

impl Display for Ack {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Finished => f.write_str("finished"),
            Self::Heuristic(detail) => write!(f, "heuristic {detail}"),
            Self::Unknown(detail) => write!(f, "unknown {detail}"),
            Self::Unsent(detail) => write!(f, "unsent {detail}"),
            Self::RetryAfter(later) => write!(f, "{later}"),
            Self::Broken(detail) => write!(f, "broken {detail}"),
            Self::InProgress(after_ms) => write!(f, "in progress, again after {after_ms}"),
        }
    }
}

impl Display for Reply {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(output) if output.0.is_empty() => f.write_str("done"),
            Self::Done(output) => write!(f, "done {}", output.0),
            Self::Refused(refusal) => write!(f, "refused {}", refusal.code),
            Self::InProgress(after_ms) => write!(f, "in progress, again after {after_ms}"),
            Self::Unsent(detail) => write!(f, "unsent {detail}"),
            Self::RetryAfter(later) => write!(f, "{later}"),
            Self::Unknown(detail) => write!(f, "unknown {detail}"),
            Self::Broken(detail) => write!(f, "broken {detail}"),
        }
    }
}

impl Display for RetryAfter {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let known = if self.may_be_done { "unknown" } else { "not done" };
        write!(f, "{known}, again after {}: {}", self.after_ms, self.detail)
    }
}

impl Display for CallContext {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let early = if self.is_early { "early, " } else { "" };
        write!(f, "{early}try {}", self.attempt)?;
        self.outputs.iter().try_for_each(|(branch, output)| write!(f, " #{branch}={}", output.0))
    }
}

impl Display for Input {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin(begin) => {
                write!(f, "begin r{} run {}", begin.request.0, begin.run)?;
                for branch in &begin.branches {
                    write!(f, " {branch}")?;
                }
                Ok(())
            }
            Self::Leased(it) => {
                let outcome = outcome_name(it.decision == Decision::Commit);
                write!(f, "leased r{} {} {outcome}", it.request.0, it.case.run)
            }
            Self::Voted { run, branch, vote, .. } => write!(f, "voted {run} #{branch} {vote}"),
            Self::Acked { run, branch, ack, .. } => write!(f, "acked {run} #{branch} {ack}"),
            Self::Answered { run, branch, reply, took_ms } => {
                write!(f, "answered {run} #{branch} after {took_ms}: {reply}")
            }
            Self::AnsweredInPart { run, branch, detail, .. } => {
                write!(f, "answered {run} #{branch} in part: {detail}")
            }
            Self::AskedBack { run, reply } => write!(f, "asked back {run} {reply}"),
            Self::Add { request, branch } => write!(f, "add r{} {branch}", request.0),
            Self::Fired(timer) => write!(f, "fired {timer}"),
            Self::Inquired { request, run } => write!(f, "inquired r{} {run}", request.0),
            Self::Command { request, command, reason } => {
                write!(f, "{command} r{} {reason}", request.0)
            }
            Self::Seen { run, branch, committed, detail } => {
                write!(f, "seen {run} #{branch} {} {detail}", outcome_name(*committed))
            }
            Self::Received { message } => write!(f, "received {message}"),
            Self::AddWith { request, branch, rules } => {
                write!(f, "add r{} {branch}{rules}", request.0)
            }
            Self::Checked { run, branch, verdict } => {
                write!(f, "checked {run} #{branch} {verdict}")
            }
            Self::Accepted { run, branch, undo, now_ms } => {
                write!(f, "accepted {run} #{branch}{} at {now_ms}", text_if(*undo, " undo"))
            }
            Self::Responded { run, branch, response } => {
                write!(f, "responded {run} #{branch} {}", response.status)
            }
            Self::ItemAnswered { run, branch, item, reply, .. } => {
                write!(f, "answered {run} #{branch}.{item} {reply}")
            }
            Self::Queued { run, branch, reason } => write!(f, "queued {run} #{branch} {reason:?}"),
            Self::LateResult { run, branch, attempt, .. } => {
                write!(f, "late result {run} #{branch} {attempt}")
            }
            Self::Returned { run, branch, output } => {
                write!(f, "returned {run} #{branch} {}", output.0)
            }
            Self::Failed { run, failure } => write!(f, "failed {run} {failure}"),
            Self::LeaveQueue { run, now_ms } => write!(f, "leave queue {run} at {now_ms}"),
            Self::HasSlot { now_ms } => write!(f, "has slot at {now_ms}"),
            Self::Await { request, .. } => write!(f, "await {}", request.0),
            Self::SaveFailures => f.write_str("save failures"),
        }
    }
}

/// `retry charge with a fresh key`, `resolve charge committed`.
impl Display for Command {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        self.branch().into_iter().try_for_each(|branch| write!(f, " {branch}"))?;
        match self {
            Self::CommitWith(commit) => {
                commit.joined.iter().try_for_each(|name| write!(f, " joined {name}"))
            }
            Self::AbortRetryable => f.write_str(" retryable"),
            Self::Restart(next) => write!(f, " as {}", next.gid),
            Self::Retry { fresh_key: true, .. } => f.write_str(" with a fresh key"),
            Self::Resolve { committed, anyway, .. } => {
                let anyway = if *anyway { " anyway" } else { "" };
                write!(f, " {}{anyway}", outcome_name(*committed))
            }
            Self::Signal { name, data, .. } => write!(f, " {name} {}", data.0),
            Self::Reply { undo, result, .. } => match result {
                Ok(output) => write!(f, "{} done {}", text_if(*undo, " undo"), output.0),
                Err(reason) => write!(f, "{} refused {reason}", text_if(*undo, " undo")),
            },
            _ => Ok(()),
        }
    }
}

pub(crate) fn text_if(is_so: bool, word: &str) -> &str {
    if is_so { word } else { "" }
}

/// Each rule after a space: ` wait signal paid in 500`.
impl Display for Rules {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(text_if(self.wait, " wait"))?;
        self.only_if.iter().try_for_each(|that| write!(f, " if {that}"))?;
        self.require.iter().try_for_each(|require| write!(f, " require {}", require.that))?;
        self.signal_names().iter().try_for_each(|signal| write!(f, " signal {signal}"))?;
        self.for_each.iter().try_for_each(|each| write!(f, " each of {}", each.list))?;
        f.write_str(text_if(self.continues_on_refusal, " continues-on-refusal"))?;
        f.write_str(text_if(self.on_abort, " on-abort"))?;
        self.time.iter().try_for_each(|time| match time {
            Time::AfterMs(after_ms) => write!(f, " in {after_ms}"),
            Time::Until(until) => write!(f, " until {until}"),
        })?;
        self.reply_within_ms.iter().try_for_each(|within| write!(f, " replies in {within}"))?;
        write!(
            f,
            "{}{}",
            text_if(self.continues, " continues"),
            text_if(self.no_return, " no-return")
        )
    }
}

impl Display for Verdict {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Go { now_ms, until_ms: None } => write!(f, "go at {now_ms}"),
            Self::Go { now_ms, until_ms: Some(until) } => write!(f, "go at {now_ms} until {until}"),
            Self::GoWithItems { now_ms, items, .. } => {
                write!(f, "go at {now_ms} with {} items", items.len())
            }
            Self::Skip => f.write_str("skip"),
            Self::Refuse(refusal) => write!(f, "refuse {}", refusal.code),
        }
    }
}

impl Display for Receipt {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Taken => f.write_str("taken"),
            Self::Kept => f.write_str("kept"),
            Self::Repeated { differs } => write!(f, "repeated{}", text_if(*differs, ", differs")),
        }
    }
}

impl Display for Late {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TimedOut => "the branch has timed out",
            Self::Aborted => "the transaction is aborted",
            Self::Skipped => "the branch is skipped",
            Self::Left => "the delivery was due, and a call may have reached its receiver",
            Self::Over => "the branch has ended otherwise",
        })
    }
}

/// How a branch ended.
pub(crate) fn outcome_name(committed: bool) -> &'static str {
    if committed { "committed" } else { "aborted" }
}

impl Display for Branch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.resource)?;
        match self.planned.kind {
            Kind::Prepare if self.planned.after.is_empty() => Ok(()),
            _ => write!(f, " {}", self.planned),
        }
    }
}

/// `step`, `prepare after 0 1`.
impl Display for Planned {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self.kind {
            Kind::Prepare if self.work.is_session() => "session",
            Kind::Prepare => "prepare",
            Kind::Step => "step",
            Kind::Deliver => "deliver",
        })?;
        self.joined_by.iter().try_for_each(|by| write!(f, " by {} {}", by.call, by.owner))?;
        if !self.after.is_empty() {
            f.write_str(" after")?;
        }
        self.after.iter().try_for_each(|branch| write!(f, " {branch}"))
    }
}

/// `plan (open; step, step after 0)`.
impl Display for Plan {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("plan (")?;
        if self.terms.open {
            f.write_str("open; ")?;
        }
        for (at, planned) in (0..).zip(&self.branches) {
            let comma = if at == 0 { "" } else { ", " };
            write!(f, "{comma}{planned}")?;
            f.write_str(text_if(self.terms.pausing_steps.contains(&at), " pauses"))?;
            self.rules(at).iter().try_for_each(|rules| write!(f, "{rules}"))?;
        }
        f.write_str(")")
    }
}

impl Display for Decision {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Commit => f.write_str("commit"),
            Self::Abort(reason) => write!(f, "abort ({reason})"),
        }
    }
}

impl Display for Reason {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.branch {
            Some(branch) => write!(f, "{branch}: {}", self.refusal.code),
            None => f.write_str(&self.refusal.code),
        }
    }
}

impl Display for Case {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.run)?;
        for branch in &self.branches {
            let vote = match branch.vote {
                Voted::Yes => "yes",
                Voted::ReadOnly => "read-only",
                Voted::No => "no",
                Voted::Unknown => "unknown",
            };
            write!(f, " {}@{}={vote}", branch.name, branch.resource)?;
            branch.tried.iter().try_for_each(|tried| write!(f, " ({tried})"))?;
        }
        Ok(())
    }
}

/// `10 ms`, `2 tries, 10 ms`.
impl Display for Tried {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.times != 1 {
            write!(f, "{} tries, ", self.times)?;
        }
        write!(f, "{} ms", self.last_ms)
    }
}

impl Display for Record {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Delegated(case) => write!(f, "Delegated {case}"),
            Self::Decided { decision, case: Some(case) } => write!(f, "Decided {decision} {case}"),
            Self::Decided { decision, case: None } => write!(f, "Decided {decision}"),
            Self::Heuristic { branch, detail } => write!(f, "Heuristic #{branch} {detail}"),
            Self::Stuck { branch, detail, pause } => match pause {
                None => write!(f, "Stuck #{branch} {detail}"),
                Some(PauseChange::Begins(_)) => write!(f, "Stuck #{branch} (paused) {detail}"),
                Some(PauseChange::Ends) => write!(f, "Stuck #{branch} (resumed)"),
            },
            Self::Resolved { branch, committed, open, reason } => {
                let open = if *open { " (open)" } else { "" };
                write!(f, "Resolved #{branch} {}{open} {reason}", outcome_name(*committed))
            }
            Self::Found { branch, committed, detail } => {
                write!(f, "Found #{branch} {} {detail}", outcome_name(*committed))
            }
            Self::Rerun { branch, reason } => write!(f, "Rerun #{branch} {reason}"),
            Self::Begun { case, protocol, plan } => {
                f.write_str("Begun")?;
                protocol.iter().try_for_each(|protocol| write!(f, " {protocol}"))?;
                plan.iter().try_for_each(|plan| write!(f, " {plan}"))?;
                write!(f, " {case}")
            }
            Self::Added(Branch { name, resource, planned }) => {
                write!(f, "Added {name}@{resource} {planned}")
            }
            Self::Sealed => f.write_str("Sealed"),
            Self::AskedBack => f.write_str("AskedBack"),
            Self::Done { branch, output, declared, tried } => {
                write!(f, "Done #{branch}")?;
                if !output.0.is_empty() {
                    write!(f, " {}", output.0)?;
                }
                declared.iter().try_for_each(|reason| write!(f, " declared: {reason}"))?;
                tried.iter().try_for_each(|tried| write!(f, " ({tried})"))
            }
            Self::AskStuck { detail } => write!(f, "AskStuck {detail}"),
            Self::Applied { branch, tried } => {
                write!(f, "Applied #{branch}")?;
                tried.iter().try_for_each(|tried| write!(f, " ({tried})"))
            }
            Self::Edited { branch, reason, .. } => write!(f, "Edited #{branch} {reason}"),
            Self::PreCommitted { case, protocol } => write!(f, "PreCommitted {protocol} {case}"),
            Self::Claimed { ballot } => write!(f, "Claimed {ballot}"),
            Self::Promised { ballot } => write!(f, "Promised {ballot}"),
            Self::Accepted { proposal } => write!(f, "Accepted {proposal}"),
            Self::Finished => f.write_str("Finished"),
            of_rules => write_history_record(of_rules, f),
        }
    }
}

impl Display for Effect {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prepare { run, branch, resource, one_phase, protocol, .. } => {
                let held = if *one_phase { " one-phase" } else { "" };
                write!(f, "prepare {run} #{branch} at {resource}{held}")?;
                protocol.iter().try_for_each(|protocol| write!(f, " {protocol}"))
            }
            Self::Commit { run, branch, resource, one_phase, .. } => {
                let held = if *one_phase { " one-phase" } else { "" };
                write!(f, "commit {run} #{branch} at {resource}{held}")
            }
            Self::Abort { run, branch, resource, .. } => {
                write!(f, "abort {run} #{branch} at {resource}")
            }
            Self::Rerun { run, branch, resource, context, .. } => {
                write!(f, "rerun {run} #{branch} at {resource}")?;
                context.iter().try_for_each(|context| write!(f, " {context}"))
            }
            Self::Call { run, branch, resource, verb, context, .. } => {
                let verb = match verb {
                    Verb::Deliver => "deliver",
                    // The numbered attempts of a call are named `try` already.
                    Verb::Try => "reserve",
                    verb => verb.name(),
                };
                write!(f, "{verb} {run} #{branch} at {resource} {context}")
            }
            Self::CallItem { run, branch, item, resource, verb, context, .. } => {
                let verb = if *verb == Verb::Deliver { "deliver" } else { verb.name() };
                write!(f, "{verb} {run} #{branch}.{} at {resource} {context}", item.index)
            }
            Self::Ask { run, resource, context, .. } => {
                write!(f, "ask {run} at {resource} {context}")
            }
            Self::Arm { timer, after_ms } => write!(f, "arm {timer} after {after_ms}"),
            Self::ArmAt { timer, at_ms } => write!(f, "arm {timer} at {at_ms}"),
            Self::Reply { request, answer } => write!(f, "reply r{} {answer}", request.0),
            Self::KeepPlace { branch, key, .. } => write!(f, "keep place #{branch} in {key}"),
            Self::HandOver { run, branch } => write!(f, "hand over {run} #{branch}"),
            Self::Recall { run } => write!(f, "recall {run}"),
            Self::Again { run, next } => write!(f, "again {run} as {next}"),
            Self::Close { run } => write!(f, "close {run}"),
            Self::Alarm { branch, detail, .. } => write!(f, "alarm #{branch} {detail}"),
            Self::Send { to, message } => write!(f, "send {to}: {message}"),
            Self::Check { run, branch, context } => {
                write!(f, "check {run} #{branch}")?;
                context.outputs.iter().try_for_each(|(of, output)| write!(f, " #{of}={}", output.0))
            }
        }
    }
}

impl Display for Answer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Committed => f.write_str("committed"),
            Self::Aborted(reason) => write!(f, "aborted ({reason})"),
            Self::Held => f.write_str("held"),
            Self::Added => f.write_str("added"),
            Self::Done(output) => write!(f, "done {}", output.0),
            Self::Mixed => f.write_str("mixed"),
            Self::Stuck => f.write_str("stuck"),
            Self::OtherContent => f.write_str("other content"),
            Self::NotOwner => f.write_str("not the owner"),
            Self::RepeatedCall => f.write_str("repeated call"),
            Self::Busy => f.write_str("busy"),
            Self::NoSuchTransaction => f.write_str("no such transaction"),
            Self::NoSuchBranch => f.write_str("no such branch"),
            Self::WrongState(state) => write!(f, "wrong state: {state}"),
            Self::EndsByItself => f.write_str("ends by itself"),
            Self::CallUnderWay => f.write_str("call under way"),
            Self::Taken => f.write_str("taken"),
            Self::InquiryCommit => f.write_str("inquiry: commit"),
            Self::InquiryAbort => f.write_str("inquiry: abort"),
            Self::InquiryPending => f.write_str("inquiry: pending"),
            Self::Waiting => f.write_str("waiting"),
            Self::Receipt { branch, status } => write!(f, "{branch} {status}"),
            Self::TooLate(why) => write!(f, "too late: {why}"),
            Self::UnknownSignal(names) => write!(f, "unknown signal; there are {names:?}"),
        }
    }
}
