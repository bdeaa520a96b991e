//! The plans of the queued runs, and the commands that are sent to them.

use handfast_core::{
    id::{RequestId, RunId},
    plan::{Call, Calls, Kind, Planned, QueueTerms, Terms},
    rules::{Rules, Time},
    transaction::{AckWhen, Begin, Branch, Command, Index, NextTry},
    vote::Proof,
    work::Work,
};

const SIGNAL: &str = "approved";

#[derive(Clone, Copy)]
pub enum Plan {
    Step,
    /// A step that may reply later, another step, and a delivery on abort.
    Steps,
    /// A wait for a signal, and then a step.
    Wait,
    /// Only a branch that prepares. The records of its end are lazy.
    Branch,
    /// A branch that prepares, and a delivery.
    Prepared,
    /// The first step is the point of no return.
    Pivot,
    /// A delivery, and a delayed one.
    Deliveries,
}

fn calls(undo: Option<Call>) -> Work {
    Work::Calls(Calls { undo, ..Calls::default() }.into())
}

impl Plan {
    fn branches(self) -> Vec<(Planned, Rules)> {
        let step = Planned { kind: Kind::Step, ..calls(Some(Call::default())).into() };
        let last_step = Planned { kind: Kind::Step, ..calls(None).into() };
        let delivery = Planned { kind: Kind::Deliver, ..calls(None).into() };
        let plain = |planned| (planned, Rules::default());
        let second = |planned| plain(Planned { after: vec![0], ..planned });
        match self {
            Self::Step => vec![plain(step)],
            Self::Steps => vec![
                (step.clone(), Rules { reply_within_ms: Some(1), ..Rules::default() }),
                second(step),
                (delivery, Rules { on_abort: true, ..Rules::default() }),
            ],
            Self::Wait => {
                let wait = Rules { wait: true, signal: Some(SIGNAL.into()), ..Rules::default() };
                vec![(Planned::wait(), wait), second(step)]
            }
            Self::Branch => vec![plain(Work::Keys(Vec::new()).into())],
            Self::Prepared => vec![plain(Work::Keys(Vec::new()).into()), plain(delivery)],
            Self::Pivot => vec![
                (last_step.clone(), Rules { no_return: true, ..Rules::default() }),
                second(last_step),
            ],
            Self::Deliveries => vec![
                plain(delivery.clone()),
                (delivery, Rules { time: Some(Time::AfterMs(1)), ..Rules::default() }),
            ],
        }
    }

    pub fn begin(self, place: u64) -> Begin {
        let locks = vec!["seat".into()];
        let queue = Some(
            QueueTerms { place, since_ms: 0, locks, deadline_after_ms: None, not_before_ms: None }
                .into(),
        );
        let mut terms = Terms { saga: Some("order@1".into()), queue, ..Terms::default() };
        let mut branches = Vec::new();
        for (at, (planned, rules)) in (0..).zip(self.branches()) {
            branches.push(Branch { name: at.to_string(), resource: String::new(), planned });
            terms.rules.extend((rules != Rules::default()).then_some((at, rules)));
        }
        Begin {
            request: RequestId(1),
            run: RunId { epoch: 1, number: place + 1 },
            fingerprint: String::new(),
            branches,
            one_phase: false,
            timeout_ms: 0,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: Some(terms),
        }
    }
}

pub fn signal() -> Command {
    Command::Signal { name: SIGNAL.into(), data: Proof::default(), now_ms: 0 }
}

/// Every command, for each of so many branches.
pub fn commands(branches: usize) -> Vec<Command> {
    let mut commands = vec![
        Command::Abort,
        Command::Commit,
        Command::Retry { branch: None, fresh_key: false },
        Command::Rerun { branch: None },
        Command::Restart(NextTry { gid: String::new(), version: 1, at_ms: 0 }.into()),
        signal(),
    ];
    for at in 0..Index::try_from(branches).unwrap() {
        let branch = || at.to_string();
        let work = calls(Some(Call { path: "/edited".into(), ..Call::default() }));
        commands.extend([
            Command::Retry { branch: Some(branch()), fresh_key: true },
            Command::Edit { branch: branch(), work, uses: Vec::new() },
            Command::Cancel { branch: branch() },
            Command::Reschedule { branch: branch(), until_ms: 0, now_ms: 0 },
        ]);
        for committed in [false, true] {
            commands.push(Command::Resolve { branch: branch(), committed, anyway: true });
            for undo in [false, true] {
                let result = if committed { Ok(Proof::default()) } else { Err(String::new()) };
                commands.push(Command::Reply { branch: branch(), undo, result, now_ms: 0 });
            }
        }
    }
    commands
}
