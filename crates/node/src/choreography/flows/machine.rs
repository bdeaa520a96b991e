//! What the log of flows holds: a stream for each run, and one for the position of each flow.
//!
//! The position is in the same log as the runs. So no crash, restore or lost end of the log can
//! leave it ahead of them, which would make a run miss an event for good.

use handfast_core::{
    id::RequestId,
    machine::{Machine, Misfit, Output, Summary},
};
use handfast_flow::{Effect, Retry, Run, RunMachine};
use serde::{Deserialize, Serialize};

/// A run, or the position of a flow.
pub(super) struct RunOrPosition;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Saved {
    pub run: Run,
    /// The runs have all events up to this position; 0 in the stream of a run.
    pub read_to: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Input {
    Run(handfast_flow::Input),
    ReadTo(u64),
    /// Only makes a run restart, if it has not since the start.
    Load,
    /// The flow is deleted.
    Remove,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Record {
    ReadTo(u64),
    Run(handfast_flow::Record),
}

impl From<Retry> for Input {
    fn from(retry: Retry) -> Self {
        Self::Run(retry.into())
    }
}

impl Input {
    pub fn request(&self) -> Option<RequestId> {
        match self {
            Self::Run(input) => input.request(),
            Self::ReadTo(_) | Self::Load | Self::Remove => None,
        }
    }
}

impl Machine for RunOrPosition {
    type Saved = Saved;
    type Live = <RunMachine as Machine>::Live;
    type Evicted = <RunMachine as Machine>::Evicted;
    type Input = Input;
    type Timer = Retry;
    type Record = Record;
    type Effect = Effect;

    const SNAPSHOT_RECORDS_MIN: u64 = 1_000;

    fn step(saved: &Saved, live: &mut Self::Live, input: Input, out: &mut Output<Self>) {
        let input = match input {
            // Lazy: events that are read again change nothing.
            Input::ReadTo(position) => return out.note(Record::ReadTo(position)),
            Input::Remove if saved.read_to > 0 => return out.note(Record::ReadTo(0)),
            Input::Remove => handfast_flow::Input::Remove,
            Input::Load => return,
            Input::Run(input) => input,
        };
        of_run(out, |out| RunMachine::step(&saved.run, live, input, out));
    }

    fn check(saved: &Saved, record: &Record) -> Result<(), Misfit> {
        match record {
            Record::ReadTo(_) => Ok(()),
            Record::Run(record) => RunMachine::check(&saved.run, record),
        }
    }

    fn apply(saved: &mut Saved, record: &Record) {
        match record {
            Record::ReadTo(position) => saved.read_to = *position,
            Record::Run(record) => RunMachine::apply(&mut saved.run, record),
        }
    }

    fn restart(saved: &Saved, live: &mut Self::Live, out: &mut Output<Self>) {
        of_run(out, |out| RunMachine::restart(&saved.run, live, out));
    }

    fn is_open(saved: &Saved) -> bool {
        saved.read_to > 0 || RunMachine::is_open(&saved.run)
    }

    fn is_idle(live: &Self::Live) -> bool {
        RunMachine::is_idle(live)
    }

    fn evict(saved: &Saved, live: &Self::Live) -> Option<Self::Evicted> {
        RunMachine::evict(&saved.run, live).filter(|_| saved.read_to == 0)
    }

    fn restore(saved: &Saved, evicted: Self::Evicted) -> Self::Live {
        RunMachine::restore(&saved.run, evicted)
    }

    fn summary(saved: &Saved) -> Summary {
        RunMachine::summary(&saved.run)
    }

    fn snapshot(saved: &Saved) -> Option<Record> {
        match saved.read_to {
            0 => RunMachine::snapshot(&saved.run).map(Record::Run),
            position => Some(Record::ReadTo(position)),
        }
    }
}

/// Passes on what a run puts out.
fn of_run(out: &mut Output<RunOrPosition>, step: impl FnOnce(&mut Output<RunMachine>)) {
    let mut inner = Output::new();
    step(&mut inner);
    let (records, effects, is_forced) = inner.into_parts();
    for record in records.into_iter().map(Record::Run) {
        if is_forced { out.force(record) } else { out.note(record) }
    }
    for effect in effects {
        out.effect(effect);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_position_is_read_and_its_removal_closes_the_stream() {
        let (mut saved, mut out) = (Saved::default(), Output::new());
        RunOrPosition::apply(&mut saved, &serde_json::from_str(r#"{"read_to":7}"#).unwrap());
        assert!(RunOrPosition::is_open(&saved));
        assert_eq!(RunOrPosition::snapshot(&saved), Some(Record::ReadTo(7)));
        let mut live = <RunOrPosition as Machine>::Live::default();
        RunOrPosition::step(&saved, &mut live, Input::Remove, &mut out);
        RunOrPosition::apply(&mut saved, &out.into_parts().0[0]);
        assert!(!RunOrPosition::is_open(&saved));
    }
}
