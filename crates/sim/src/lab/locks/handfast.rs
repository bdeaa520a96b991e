//! Handfast's lock: the production machine.

use handfast_core::{
    id::RequestId,
    lock::{Answer, Effect, Input, Live, Lock, Mode, Saved, Wanted},
    machine::{Machine as _, Output},
    time::{Now, Timer},
};

use super::{
    TTL_US,
    race::{Event, System, Time, WORKERS},
};
use crate::mutants::Functions;

/// Longer than any worker waits.
const WAIT_MS: u64 = 600_000;

/// A node with one lock.
#[derive(Default)]
pub(super) struct Handfast {
    saved: Saved,
    live: Live,
    requests: u64,
    /// The last token of each worker.
    tokens: [u64; WORKERS],
}

/// An input of the lock. The node adds the time when it arrives.
pub(super) enum Message {
    Acquire(usize),
    Release(u64),
    Due(Timer),
}

impl System for Handfast {
    type Message = Message;

    fn acquire(&mut self, worker: usize, time: &mut Time<Message>) {
        time.send(Event::System(Message::Acquire(worker)));
    }

    fn release(&mut self, worker: usize, time: &mut Time<Message>) {
        time.send(Event::System(Message::Release(self.tokens[worker])));
    }

    fn take(&mut self, message: Message, time: &mut Time<Message>) {
        let input = self.input(message, time.now_us);
        let mut out = Output::new();
        Lock::step(&self.saved, &mut self.live, input, &mut out);
        let (records, effects, forced) = out.into_parts();
        records
            .iter()
            .for_each(|record| Functions::<Lock>::RIGHT.apply_checked(&mut self.saved, record));
        // No effect leaves before the sync.
        let sync_us = if forced { time.sync.draw(&mut time.random) } else { 0 };
        for effect in effects {
            match effect {
                Effect::Reply { request, answer: Answer::Granted { token, .. } } => {
                    let worker = request.0 as usize;
                    self.tokens[worker] = token;
                    time.send_after(sync_us, Event::Held(worker, token));
                }
                Effect::Arm { timer, after_ms } => {
                    let after_us = after_ms * 1_000 + sync_us;
                    time.after(after_us, Event::System(Message::Due(timer)));
                }
                _ => {}
            }
        }
    }
}

impl Handfast {
    fn input(&mut self, message: Message, now_us: u64) -> Input {
        let now = Now { ms: now_us / 1_000, stamp: now_us };
        match message {
            Message::Acquire(worker) => {
                self.requests += 1;
                let wanted = Wanted {
                    request: self.requests.to_string().into(),
                    owner: worker.to_string().into(),
                    mode: Mode::Exclusive,
                    ttl_ms: Some(TTL_US / 1_000),
                    delay_ms: 0,
                };
                let request = RequestId(worker as u64);
                Input::Acquire { request, now, wanted, wait_ms: WAIT_MS }
            }
            // Nobody waits for the answer.
            Message::Release(token) => Input::Release { request: RequestId(u64::MAX), now, token },
            Message::Due(timer) => timer.into(),
        }
    }
}
