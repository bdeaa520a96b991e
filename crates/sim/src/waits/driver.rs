//! What each action does: the inputs that it gives to the machine, and where the effects go.

use handfast_core::{
    id::RequestId,
    plan::{Kind, Verb},
    rules::Verdict,
    transaction::{Answer, Command, Effect, Index, Input, Response, Timer},
    vote::{Ack, Cause, Proof, Refusal, Reply, Vote},
};

use super::{
    Action, Check, Does, Op, Said, State, TICK_MS, Truth,
    node::Event,
    part::{CALLER, RUN},
};

const COMMAND: RequestId = RequestId(1);
/// The output of every step.
pub(super) const OUTPUT: u8 = 7;

pub(super) fn data(number: u8) -> Proof {
    Proof(number.to_string())
}

fn refusal(code: &str) -> Refusal {
    Refusal { code: code.into(), message: String::new(), cause: Cause::Business }
}

/// How a call ends for the driver.
#[derive(Clone, Copy)]
enum End {
    Said(Said),
    Unknown,
    Unsent,
    Broken,
}

impl End {
    fn reply(self) -> Reply {
        match self {
            Self::Said(Said::Done) => Reply::Done(data(OUTPUT)),
            Self::Said(_) => Reply::Refused(refusal("refused")),
            Self::Unknown => Reply::Unknown(String::new()),
            Self::Unsent => Reply::Unsent(String::new()),
            Self::Broken => Reply::Broken(String::new()),
        }
    }
}

impl Check {
    pub(super) fn begin(&self, state: &mut State) {
        self.input(state, Input::Begin(self.case.request()));
    }

    pub(super) fn act(&self, state: &mut State, action: Action) {
        match action {
            Action::Tick => state.now_ms += TICK_MS,
            Action::Fire(timer, at_ms) => {
                state.timers.remove(&(timer, at_ms));
                self.input(state, Input::Fired(timer));
            }
            Action::Flush => self.turn(state, Event::Flush),
            Action::Crash => self.crash(state),
            Action::Restore(at) => {
                self.restore(state, at);
                self.crash(state);
            }
            Action::Tear(written) => state.tear = Some(written),
            Action::Judge(branch, truth) => self.judge(state, branch, truth),
            Action::Arrive(at, op, agrees) => {
                let service = &mut state.services[usize::from(at)];
                service.take(op, None);
                let said = service.arrive(self.part(at), op, agrees);
                service.put(op, Some(said));
            }
            Action::Stray(at, op) => state.services[usize::from(at)].stray(self.part(at), op),
            Action::Hear(at, op, said) => {
                state.services[usize::from(at)].take(op, Some(said));
                self.end(state, at, op, End::Said(said));
            }
            Action::GiveUp(at, op, said) => {
                state.left.drops -= 1;
                state.services[usize::from(at)].give_up(op, said);
                self.end(state, at, op, End::Unknown);
            }
            Action::Garble(at, op, said) => {
                state.left.breaks -= 1;
                state.services[usize::from(at)].take(op, Some(said));
                self.end(state, at, op, End::Broken);
            }
            Action::Unsent(at, op) => {
                state.left.drops -= 1;
                state.services[usize::from(at)].take(op, None);
                state.seen[usize::from(at)].is_unsent |= self.part(at).does == Does::Delayed;
                self.end(state, at, op, End::Unsent);
            }
            _ => self.person(state, action),
        }
    }

    /// A request from outside.
    fn person(&self, state: &mut State, action: Action) {
        let was_aborted = self.nodes.borrow().get(state.node).aborted().is_some();
        let now_ms = state.now_ms;
        let command = match action {
            Action::Signal(at, number) => Command::Signal {
                name: self.case.signal_name(at, number),
                data: data(number),
                now_ms,
            },
            Action::Reply(at, op) => {
                let is_done = op == Op::Undo || state.services[usize::from(at)].did == Some(true);
                let result = if is_done { Ok(data(OUTPUT)) } else { Err(String::new()) };
                Command::Reply { branch: at.to_string(), undo: op == Op::Undo, result, now_ms }
            }
            Action::Cancel(at) => Command::Cancel { branch: at.to_string() },
            Action::Retry(at) => {
                state.left.meddles -= 1;
                state.seen[usize::from(at)].accepted.values_mut().for_each(|due_ms| *due_ms = 0);
                Command::Retry { branch: Some(at.to_string()), fresh_key: false }
            }
            Action::Resolve(at) => self.resolve(state, at, false),
            Action::ResolveAll(at) => {
                state.left.meddles -= 1;
                self.resolve(state, at, true)
            }
            Action::Reschedule(at, ticks) => self.reschedule(state, at, ticks),
            Action::Deny(at) => {
                Command::Resolve { branch: at.to_string(), committed: false, anyway: false }
            }
            _ => Command::Abort,
        };
        let input = Input::Command { request: COMMAND, command, reason: String::new() };
        // The observer could not tell how much of another command has counted.
        let spared = state.tear.take_if(|_| !matches!(action, Action::Signal(..) | Action::Abort));
        let cuts = state.left.cuts;
        let effects = self.step(state, Event::Input(input.into()));
        state.tear = state.tear.or(spared);
        let answer = effects.iter().find_map(|effect| match effect {
            Effect::Reply { request: COMMAND, answer } => Some(answer),
            _ => None,
        });
        // What a request sets off is judged by what its sender is told.
        match action {
            Action::Signal(at, number) if state.left.cuts < cuts => {
                self.signal_torn(state, at, number)
            }
            Action::Signal(at, number)
                if self.part(at).has_two_signals || self.case.waits_with(at).len() > 1 =>
            {
                self.signal_received(state, (at, number), answer, was_aborted);
            }
            _ => self.received(state, action, answer, was_aborted),
        }
        self.release(state, &effects);
    }

    fn crash(&self, state: &mut State) {
        state.left.crashes -= 1;
        if self.nodes.borrow().get(state.node).decision().is_none() {
            self.doubt_next_items(state);
        }
        self.forget(state);
        self.turn(state, Event::Crash);
        if state.timers.iter().any(|(timer, _)| matches!(timer, Timer::Due(..))) {
            self.reach("a timer outlives a crash");
        }
    }

    /// The driver's timers, checks and calls end with the node.
    fn forget(&self, state: &mut State) {
        state.timers.clear();
        state.checks.clear();
        for at in (0..).take(state.services.len()) {
            for (op, said) in state.services[usize::from(at)].calls.clone() {
                state.services[usize::from(at)].give_up(op, said);
                if op == Op::Do {
                    self.doubt(state, at);
                }
            }
        }
    }

    fn judge(&self, state: &mut State, branch: Index, truth: Truth) {
        state.checks.remove(&branch);
        let until_ms = self.part(branch).has_until().then_some(TICK_MS);
        let seen = &mut state.seen[usize::from(branch)];
        if truth == Truth::Holds && seen.drop_late_signal() {
            self.reach("a kept signal was too late");
        }
        let verdict = match truth {
            Truth::Holds => {
                let until_ms = until_ms.filter(|_| !seen.has_signal());
                let now_ms = state.now_ms;
                self.part(branch).list.map_or(Verdict::Go { now_ms, until_ms }, |list| {
                    let items = (0..list.count).map(data).collect();
                    Verdict::GoWithItems { now_ms, until_ms, items }
                })
            }
            Truth::Skips => Verdict::Skip,
            Truth::Fails => Verdict::Refuse(refusal("condition_failed")),
        };
        seen.truth = Some(truth);
        if truth == Truth::Holds && self.part(branch).is_timed() && !seen.is_armed {
            seen.due_ms = Some(until_ms.unwrap_or(state.now_ms + TICK_MS));
        }
        self.input(state, Input::Checked { run: RUN, branch, verdict });
    }

    /// Tells the machine how a call has ended.
    fn end(&self, state: &mut State, branch: Index, op: Op, end: End) {
        if op == Op::Do && !matches!(end, End::Said(Said::Refused) | End::Unsent) {
            self.doubt(state, branch);
        }
        let input = match self.item_of(branch) {
            Some((at, item)) => {
                let is_done = op == Op::Do && matches!(end, End::Said(Said::Done));
                state.seen[usize::from(branch)].is_ended |= is_done;
                Input::ItemAnswered { run: RUN, branch: at, item, reply: end.reply(), took_ms: 0 }
            }
            None => self.answer(state, branch, op, end),
        };
        self.input(state, input);
    }

    fn answer(&self, state: &mut State, branch: Index, op: Op, end: End) -> Input {
        let (run, took_ms, part) = (RUN, 0, self.part(branch));
        match (end, op, part.kind()) {
            (End::Said(Said::Accepted), ..) if part.is_polled() => {
                if op == Op::Do {
                    let mut response = Box::<Response>::default();
                    (response.values, response.begins_polling) = (data(OUTPUT), true);
                    self.input(state, Input::Responded { run, branch, response });
                    state.seen[usize::from(branch)].is_polled = true;
                }
                Input::Answered { run, branch, reply: Reply::InProgress(1), took_ms }
            }
            (End::Said(Said::Accepted), ..) => {
                let (undo, now_ms) = (op == Op::Undo, state.now_ms);
                state.seen[usize::from(branch)].accepted.insert(op, now_ms + TICK_MS);
                Input::Accepted { run, branch, undo, now_ms }
            }
            (_, Op::Do, _) if part.does == Does::Prepare => {
                let vote = match end {
                    End::Said(Said::Done) => {
                        self.input(state, Input::Returned { run, branch, output: data(OUTPUT) });
                        Vote::Yes(Proof::default())
                    }
                    End::Unknown | End::Broken => Vote::Lost(refusal("lost")),
                    End::Said(_) | End::Unsent => Vote::No(refusal("refused")),
                };
                Input::Voted { run, branch, vote, tried: None }
            }
            (_, Op::Do | Op::Poll, Kind::Step | Kind::Prepare) => {
                Input::Answered { run, branch, reply: end.reply(), took_ms }
            }
            (End::Said(_), ..) => Input::Acked { run, branch, ack: Ack::Finished, took_ms },
            _ => Input::Acked { run, branch, ack: end.reply().into(), took_ms },
        }
    }

    fn input(&self, state: &mut State, input: Input) {
        self.turn(state, Event::Input(input.into()));
    }

    fn turn(&self, state: &mut State, event: Event) {
        let effects = self.step(state, event);
        self.release(state, &effects);
    }

    fn step(&self, state: &mut State, event: Event) -> std::rc::Rc<[Effect]> {
        let before = self.nodes.borrow().get(state.node);
        let torn = match (&event, state.tear) {
            (Event::Input(input), Some(written)) => Some((input.clone(), usize::from(written))),
            _ => None,
        };
        let (mut node, mut effects, records) = self.nodes.borrow_mut().turn(state.node, event);
        if let Some((input, written)) = torn.filter(|(_, written)| *written < records) {
            (state.tear, state.left.cuts) = (None, state.left.cuts - 1);
            self.doubt_next_items(state);
            self.forget(state);
            self.reach("a turn is torn");
            let event = Event::Torn(input, written);
            (node, effects, _) = self.nodes.borrow_mut().turn(state.node, event);
        }
        state.node = node;
        let after = self.nodes.borrow().get(state.node);
        if let (None, Some(reason)) = (before.aborted(), after.aborted()) {
            self.aborts(state, reason);
        }
        effects
    }

    fn release(&self, state: &mut State, effects: &[Effect]) {
        let (node, mut unmade) = (self.nodes.borrow().get(state.node), Vec::new());
        let is_polled = |at| node.saved.known.as_ref().is_some_and(|it| it.polling(at).is_some());
        let mut handed_over = Vec::new();
        for effect in effects {
            let (branch, op, context) = match effect {
                Effect::Call { branch, verb: Verb::Undo, context, .. }
                    if self.part(*branch).does == Does::NeedsOutput
                        && context.outputs.iter().all(|(of, _)| of != branch) =>
                {
                    unmade.push(*branch);
                    continue;
                }
                Effect::CallItem { branch, item, verb, context, .. } => {
                    let op = Op::of(*verb);
                    self.item_called(state, (*branch, item), op, context);
                    self.called(state, *branch, op, (op == Op::Do).then_some(context));
                    state.services[usize::from(self.service_of(*branch, item.index))].put(op, None);
                    continue;
                }
                Effect::Call { branch, verb, .. } if Op::of(*verb) != Op::Do => {
                    (*branch, Op::of(*verb), None)
                }
                Effect::Abort { branch, .. } => (*branch, Op::Undo, None),
                Effect::Call { branch, .. } if is_polled(*branch) => (*branch, Op::Poll, None),
                Effect::Call { branch, context, .. } => (*branch, Op::Do, Some(context)),
                Effect::Prepare { branch, context, .. } => (*branch, Op::Do, context.as_ref()),
                Effect::Commit { branch, .. } => (*branch, Op::Commit, None),
                Effect::HandOver { branch, .. } => {
                    handed_over.push(*branch);
                    continue;
                }
                other => {
                    self.keep(state, other);
                    continue;
                }
            };
            self.called(state, branch, op, context);
            self.job_called(state, branch, op);
            state.services[usize::from(branch)].put(op, None);
        }
        // These would change nothing any more.
        state.timers.retain(|(timer, _)| match timer {
            Timer::Votes(_) | Timer::Deadline(_) | Timer::ExtendedDeadline(..) => {
                node.decision().is_none()
            }
            _ => !node.is_finished(),
        });
        for branch in handed_over {
            self.hands_over(state, branch);
            self.input(state, Input::Acked { run: RUN, branch, ack: Ack::Finished, took_ms: 0 });
        }
        for branch in unmade {
            state.seen[usize::from(branch)].lacks_output = true;
            let ack = Ack::Broken(String::new());
            self.input(state, Input::Acked { run: RUN, branch, ack, took_ms: 0 });
        }
    }

    /// An effect that calls nobody.
    fn keep(&self, state: &mut State, effect: &Effect) {
        match effect {
            Effect::Arm { timer, .. } => _ = state.timers.insert((*timer, 0)),
            Effect::ArmAt { timer, at_ms } => {
                if let Timer::Due(_, branch, _) = timer {
                    self.armed(state, *branch, *at_ms);
                }
                state.timers.insert((*timer, *at_ms));
            }
            Effect::Check { branch, context, .. } => {
                self.begins(state, *branch, context);
                state.checks.insert(*branch);
            }
            Effect::Reply { answer: answer @ Answer::Aborted(_), .. }
            | Effect::Reply { request: CALLER, answer } => self.told(state, answer),
            _ => {}
        }
    }
}
