//! A sound history passes, and each fault that is planted in it is found.

use std::time::Duration;

use super::*;
use crate::soak::history::{Effect, Grant, Request};

struct Case {
    works: Vec<Work>,
    windows: Vec<Window>,
    truth: Truth,
}

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn request(is_main: bool, said: Said) -> Request {
    Request { is_main, node: 2, sent: at(10), ended: at(11), said, failure: None }
}

impl Case {
    /// Two pieces of work of each kind, such as `Saga-0` and `Saga-1`, one after the other.
    fn sound() -> Self {
        let accounts = vec![("a".into(), -5, -5), ("b".into(), 5, 5)];
        let truth = Truth { accounts, ..Truth::default() };
        let mut case = Self { works: Vec::new(), windows: Vec::new(), truth };
        (0..2).for_each(|turn| Kind::ALL.into_iter().for_each(|kind| case.add(kind, turn)));
        case
    }

    fn add(&mut self, kind: Kind, turn: u64) {
        let (name, mut seen) = (format!("{kind:?}-{turn}"), Vec::new());
        let said = if kind == Kind::Undone { Said::Aborted } else { Said::Committed };
        let mut requests = vec![request(true, said)];
        if said == Said::Committed {
            self.truth.ends.insert(name.clone(), End::Committed);
            kind.places().iter().for_each(|place| self.effect(&name, place));
        }
        match kind {
            Kind::Audit | Kind::Serializable => seen.push(Seen::Sum(Some(0))),
            Kind::Signalled => requests.push(request(false, Said::Committed)),
            Kind::Ordered => self.truth.turns.push((0, name.clone())),
            Kind::Lock => {
                let [asked, got, until] = [1, 2, 4].map(|second| at(10 * turn + second));
                seen.push(Seen::Grant(Grant { token: 5 + turn, asked, got, until }));
            }
            Kind::Key => {
                seen.extend([Seen::Run(1), Seen::Response("first".into())]);
                self.truth.responses.insert(name.clone(), "first".into());
            }
            _ => {}
        }
        self.works.push(Work { kind, name, key: 0, requests, seen });
    }

    fn effect(&mut self, gid: &str, place: &str) {
        let arrival = 10 * self.truth.effects.len() as u64;
        self.truth.effects.push(Effect { gid: gid.into(), place: place.into(), arrival });
    }

    fn arrival(&mut self, gid: &str, place: &str) -> &mut u64 {
        let mut effects = self.truth.effects.iter_mut();
        &mut effects.find(|it| it.gid == gid && it.place == place).unwrap().arrival
    }

    fn work(&mut self, name: &str) -> &mut Work {
        self.works.iter_mut().find(|work| work.name == name).unwrap()
    }

    fn grant(&mut self, name: &str) -> &mut Grant {
        let Seen::Grant(grant) = &mut self.work(name).seen[0] else { panic!("no grant") };
        grant
    }

    fn abort(&mut self, gid: &str, code: &str) {
        self.truth.effects.retain(|effect| effect.gid != gid);
        self.truth.ends.insert(gid.into(), End::Aborted(code.into()));
    }

    fn fail_during(&mut self, is_planned: bool, until: u64) {
        self.work("Saga-0").requests[0].failure = Some("503".into());
        self.windows.push(Window { event: "it", is_planned, from: at(1), until: at(until) });
    }
}

/// Plants a fault, and expects exactly one finding, with these words.
#[track_caller]
fn finds(words: &str, plant: impl FnOnce(&mut Case)) {
    let found = findings(plant);
    assert!(matches!(&found[..], [one] if one.contains(words)), "{found:?}");
}

fn findings(change: impl FnOnce(&mut Case)) -> Vec<String> {
    let mut case = Case::sound();
    change(&mut case);
    all(&case.works, &case.windows, &case.truth)
}

#[test]
fn a_sound_history_passes_with_either_end_of_what_is_unknown() {
    let found = findings(|case| {
        case.work("Transfer-0").requests[0].said = Said::Unknown;
        case.work("Append-0").requests[0].said = Said::Unknown;
        case.abort("Append-0", "timeout");
        case.work("Saga-1").requests.push(request(true, Said::Refused));
        case.fail_during(false, 10);
    });
    assert_eq!(found, [""; 0]);
}

#[test]
fn work_that_is_lost_doubled_or_left_is_found() {
    finds("2 effects at mariadb", |case| case.effect("Transfer-0", "mariadb"));
    finds("2 effects at fed", |case| case.effect("Published-0", "fed"));
    finds("0 effects at events", |case| {
        case.truth.effects.retain(|it| it.gid != "Append-0" || it.place != "events");
    });
    finds("1 effects at one", |case| case.effect("Undone-0", "one"));
    finds("nobody asked", |case| case.effect("Transfer-7", "postgres"));
    finds("account a has", |case| case.truth.accounts[0].2 = 0);
    finds("together have 1", |case| case.truth.accounts.push(("c".into(), 1, 1)));
    finds("stays prepared", |case| case.truth.left.push("a branch stays prepared".into()));
}

#[test]
fn untrue_answers_are_found() {
    finds("answered as committed", |case| case.abort("Transfer-0", "timeout"));
    finds("answered as aborted", |it| {
        it.work("Saga-0").requests.push(request(true, Said::Aborted))
    });
    finds("only refused", |case| case.work("Transfer-0").requests[0].said = Said::Refused);
    finds("had no signal", |case| case.work("Signalled-0").requests[1].said = Said::Refused);
    finds("has taken its signal", |case| {
        case.work("Signalled-0").requests[0].said = Said::Unknown;
        case.abort("Signalled-0", "wait_timeout");
    });
    finds("the sum Some(3)", |case| case.work("Audit-0").seen = vec![Seen::Sum(Some(3))]);
    finds("the sum None", |case| case.work("Audit-0").seen = vec![Seen::Sum(None)]);
}

#[test]
fn keys_that_run_twice_or_forget_are_found() {
    finds("two callers had run 1", |case| case.work("Key-0").seen.push(Seen::Run(1)));
    finds("has run again", |case| case.work("Key-0").seen.push(Seen::RunAgain));
    finds("response other", |case| case.work("Key-0").seen.push(Seen::Response("other".into())));
    finds("but has None", |case| _ = case.truth.responses.remove("Key-0"));
}

#[test]
fn broken_orders_and_locks_are_found() {
    finds("delivered before Ordered-0", |case| *case.arrival("Ordered-1", "delivered") = 0);
    finds("ran while Locked-0", |it| {
        *it.arrival("Locked-1", "one") = *it.arrival("Locked-0", "one") + 1
    });
    finds("has the token of", |case| case.grant("Lock-1").token = 5);
    finds("has a higher token", |case| case.grant("Lock-1").token = 4);
    finds("while it was held", |case| case.grant("Lock-0").until = at(13));
}

#[test]
fn failures_without_a_fault_and_standstills_are_found() {
    finds("in it: 503", |case| case.fail_during(true, 20));
    finds("in no event: 503", |case| case.fail_during(false, 9));
    finds("Append: has made no", |case| case.work("Append-1").requests[0].said = Said::Unknown);
    finds("Key: has made no", |case| case.works.retain(|work| work.kind != Kind::Key));
}
