//! A run as the API shows it.

use handfast_wire::{FlowAction, FlowEvent, FlowExpected, FlowRun, FlowRunSummary};

use crate::{CONCURRENT_MAX, EXPECTED_MAX, Event, Run, judge::Judged};

impl Run {
    /// The run in a list; `None` until its start event has come.
    pub fn summary(&self) -> Option<FlowRunSummary> {
        self.summary_of(&self.judged(self.passed_ms)?)
    }

    /// The run as a graph of causes; `None` until its start event has come. See [`CONCURRENT_MAX`]
    /// and [`EXPECTED_MAX`] for what is cut.
    pub fn view(&self) -> Option<FlowRun> {
        let judged = self.judged(self.passed_ms)?;
        let FlowRunSummary { flow, correlationid, state, started_at_ms, updated_at_ms, .. } =
            self.summary_of(&judged)?;
        let Judged { causes, open, cycle, .. } = judged;
        let mut order: Vec<_> = (0..causes.events.len()).collect();
        order.sort_by_key(|index| causes.clock[*index]);
        let mut places = vec![0; order.len()];
        order.iter().enumerate().for_each(|(place, index)| places[*index] = place);

        let events = order.iter().map(|&index| {
            let Event { id, kind, source, stream, position, at_ms, causationid } =
                causes.events[index].clone();
            let others = order.iter().filter(|other| causes.are_concurrent(index, **other));
            FlowEvent {
                id,
                kind,
                source,
                stream,
                position,
                at_ms,
                causationid,
                cause: causes.cause[index].map(|cause| places[cause]),
                clock: causes.clock[index],
                concurrent: others.take(CONCURRENT_MAX).map(|other| places[*other]).collect(),
            }
        });
        let expected = open.iter().take(EXPECTED_MAX).map(|open| FlowExpected {
            after: places[open.after],
            mode: open.mode,
            missing: owned(&open.missing),
            due_at_ms: open.due_at_ms,
            overdue: open.is_overdue,
        });
        Some(FlowRun {
            flow,
            correlationid,
            state,
            started_at_ms,
            updated_at_ms,
            was_overdue: self.passed_ms.is_some(),
            events: events.collect(),
            expected: expected.collect(),
            cycle: cycle.as_deref().map(owned),
            action: self.duty.as_ref().map(|duty| FlowAction {
                gid: duty.reason.gid.clone(),
                state: match duty.error {
                    _ if duty.is_done => "done".into(),
                    Some(_) => "failing".into(),
                    None => "pending".into(),
                },
                error: duty.error.clone(),
            }),
            left_out: self.left_out,
        })
    }

    fn summary_of(&self, judged: &Judged) -> Option<FlowRunSummary> {
        let times = self.events.iter().map(|event| event.at_ms);
        Some(FlowRunSummary {
            flow: self.rules.as_ref()?.definition().flow.clone(),
            correlationid: self.correlationid.clone(),
            state: judged.state,
            started_at_ms: times.clone().min()?,
            updated_at_ms: times.chain(self.passed_ms).max()?,
            missing: judged.missing(false),
        })
    }
}

fn owned(kinds: &[&str]) -> Vec<String> {
    kinds.iter().map(|kind| (*kind).into()).collect()
}
