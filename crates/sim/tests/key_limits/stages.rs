//! The states of one keyed run on the production machine. They are computed once, so that a world
//! keeps only a number for each run.

use std::sync::LazyLock;

use handfast_core::transaction::{Command, Input, Known};

use crate::queued_runs::{plans::Plan, run::Run};

#[derive(Clone, Copy)]
pub enum Event {
    HasSlot,
    /// All calls get their responses, up to the end of the run.
    Work,
    Cancel,
    Flush,
    Restart,
}

const EVENTS: [Event; 5] =
    [Event::HasSlot, Event::Work, Event::Cancel, Event::Flush, Event::Restart];

/// The default is a run that has just been queued.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Stage(usize);

/// Each state, with its successor for each of [`EVENTS`].
static STAGES: LazyLock<Vec<(Run, [Stage; 5])>> = LazyLock::new(|| {
    let mut runs = vec![queued_run()];
    let mut stages = Vec::new();
    while let Some(run) = runs.get(stages.len()).cloned() {
        assert_eq!(run.violated, None);
        let successors = EVENTS.map(|event| {
            let next = after(run.clone(), event);
            // The outcome of a run that has durably ended does not matter to its key.
            let is_same =
                |it: &Run| *it == next || (it.stored().finished && next.stored().finished);
            Stage(runs.iter().position(is_same).unwrap_or_else(|| {
                runs.push(next.clone());
                runs.len() - 1
            }))
        });
        stages.push((run, successors));
    }
    stages
});

fn queued_run() -> Run {
    let mut begin = Plan::Branch.begin(0);
    let terms = begin.terms.as_mut().unwrap();
    terms.queue_key = Some("tenant".into());
    terms.queue.as_mut().unwrap().locks.clear();
    Run::start(begin, false)
}

fn after(mut run: Run, event: Event) -> Run {
    match event {
        Event::HasSlot => run.input(Input::HasSlot { now_ms: 0 }),
        Event::Work => {
            while let Some(response) = run.pending.pop_first() {
                run.input(response);
            }
        }
        Event::Cancel if run.known().is_queued() => run.command(Command::Abort),
        Event::Cancel => {}
        Event::Flush => run.behind = None,
        Event::Restart => run.restart(None),
    }
    run
}

impl Stage {
    pub fn after(self, event: Event) -> Self {
        STAGES[self.0].1[event as usize]
    }

    pub fn run(self) -> &'static Run {
        &STAGES[self.0].0
    }

    pub fn is_queued(self) -> bool {
        self.run().known().is_queued()
    }

    /// Whether it works, or would work again after a crash.
    pub fn may_work(self) -> bool {
        self.run().has_begun && !self.run().stored().finished
    }

    /// Whether the log's index marks it, so that a share reads it before it counts.
    pub fn is_listed_as_keyed(self) -> bool {
        self.run().summary().label.split(' ').any(|word| word == Known::KEYED)
    }
}
