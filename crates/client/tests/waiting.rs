//! Signals, replies and work that is done after its call was accepted.

use std::time::Duration;

use handfast_client::{
    Error,
    barrier::{self, Accepted, Answer, Call, CallKind, Settled, Verdict, blocking},
    wire::ReceiptStatus,
};
use serde_json::json;

use crate::script::{Script, Step, answer, problem};

const DAY: Duration = Duration::from_secs(86_400);

fn receipt(status: &str) -> Step {
    answer(200, json!({ "gid": "g", "branch": "b", "status": status }))
}

fn call(kind: CallKind) -> Call {
    Call::new("g", "b", kind).unwrap()
}

#[tokio::test]
async fn a_signal_is_repeated_after_a_lost_answer_but_time_is_not_skipped_twice() {
    let node = Script::new(vec![Step::HangUp, receipt("repeated")]).await;
    let sent = node.client().signal("g", "paid", &7).await.unwrap();
    assert_eq!(sent.status, ReceiptStatus::Repeated);
    assert_eq!(node.heard()[1].body, json!({ "name": "paid", "data": 7 }));

    let node = Script::new(vec![Step::HangUp, answer(200, json!({ "now_ms": 1 }))]).await;
    assert!(matches!(node.client().advance_clock(DAY).await, Err(Error::NoAnswer { .. })));
}

#[tokio::test]
async fn the_result_of_the_barrier_becomes_the_reply() {
    let node = Script::new(vec![receipt("taken"), answer(409, problem(409, "too_late"))]).await;
    let (hf, act) = (node.client(), call(CallKind::Do));
    let said = |text: &str| Answer { bytes: text.into(), repeated: false };
    assert!(hf.reply_to(&act, &Settled::Refused(said("sold out"))).await.unwrap().is_some());
    assert_eq!(hf.reply_to(&act, &Settled::Done(said("[7]"))).await.unwrap(), None);
    assert_eq!(hf.reply_to(&act, &Settled::Late).await.unwrap(), None);
    let bodies: Vec<_> = node.heard().into_iter().map(|heard| heard.body).collect();
    let refused = json!({ "branch": "b", "op": "do", "result": "refused", "output": "sold out",
                          "reason": "sold out" });
    let done = json!({ "branch": "b", "op": "do", "result": "done", "output": [7] });
    assert_eq!(bodies, [refused, done]);
}

struct Service(rusqlite::Connection);

impl Service {
    fn new() -> Self {
        let db = rusqlite::Connection::open_in_memory().unwrap();
        db.execute_batch(barrier::schema(barrier::Dialect::Sqlite)).unwrap();
        Self(db)
    }

    fn accept(&mut self, kind: CallKind) -> Accepted {
        let mut tx = self.0.transaction().unwrap();
        let accepted = blocking::accept(&call(kind), &mut tx, |_| Ok::<_, barrier::Error>(()));
        tx.commit().unwrap();
        accepted.unwrap()
    }

    fn work(&mut self, kind: CallKind) -> bool {
        self.work_on(&call(kind))
    }

    /// Whether the work ran.
    fn work_on(&mut self, call: &Call) -> bool {
        let stored = serde_json::to_string(call).unwrap();
        let (mut tx, mut ran) = (self.0.transaction().unwrap(), false);
        blocking::run(&serde_json::from_str(&stored).unwrap(), &mut tx, |_| {
            ran = true;
            Ok::<_, barrier::Error>(Verdict::Done(Vec::new()))
        })
        .unwrap();
        tx.commit().unwrap();
        ran
    }
}

#[test]
fn accepted_work_runs_once_and_not_after_its_undo() {
    let mut service = Service::new();
    for kind in [CallKind::Do, CallKind::Undo] {
        assert_eq!([service.accept(kind).status(), service.accept(kind).status()], [202, 202]);
        assert_eq!([service.work(kind), service.work(kind)], [true, false]);
        assert_eq!(service.accept(kind).status(), 200);
    }
    let mut service = Service::new();
    assert_eq!(service.accept(CallKind::Do), Accepted::Later);
    assert_eq!(service.accept(CallKind::Undo), Accepted::Settled(Settled::Empty));
    assert!(!service.work(CallKind::Do));
}

#[test]
fn the_row_of_a_run_that_waits_for_a_year_is_not_pruned_before_its_undo() {
    for (keep_days, is_undone) in [(365, true), (300, false)] {
        let keep = (keep_days * DAY).as_millis().to_string();
        let headers = [
            ("handfast-transaction", "g"),
            ("handfast-branch", "b"),
            ("handfast-call", "do"),
            ("handfast-attempt", "1"),
            ("idempotency-key", "k"),
            ("handfast-keep-ms", &keep),
        ];
        let headers = headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        let mut service = Service::new();
        assert!(service.work_on(&Call::from_headers(&headers.into_iter().collect()).unwrap()));
        let age = "UPDATE handfast_barrier SET seen_ms = seen_ms - 366 * 86400000";
        let mut tx = service.0.transaction().unwrap();
        tx.execute_batch(age).unwrap();
        blocking::prune(&mut tx, 30 * DAY).unwrap();
        tx.commit().unwrap();
        assert_eq!(service.work(CallKind::Undo), is_undone);
    }
}
