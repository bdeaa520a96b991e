//! The check of a service's own idempotency keys: a right service passes, and each fault is caught.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
};

use handfast_client::{
    Call,
    testing::{
        Answer, Unanswered,
        key::{Caller, Keyed, check},
        service::{Case, Verdict},
    },
};
use serde_json::{Value, json};

const AGAIN: &str = "the same request again";
const TOGETHER: &str = "the same request twice at the same time";
const QUOTES: &str = "the same key with and without quotes";
const OTHER_BODY: &str = "the same key with another body";
const NO_KEY: &str = "no key";
const OTHER_CALLER: &str = "the same key from another caller";
const ALL: [&str; 6] = [AGAIN, TOGETHER, QUOTES, OTHER_BODY, NO_KEY, OTHER_CALLER];

/// In which way the bank is wrong.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Nothing,
    /// It ignores keys.
    Forgets,
    /// A repeated request is done once, but gets another answer.
    Answers,
    /// Two requests at the same time do not see each other.
    Races,
    /// It takes the quotes for a part of the key.
    Quotes,
    /// It refuses keys in quotes.
    RefusesQuotes,
    /// It does not compare bodies.
    AnyBody,
    /// It asks clients to send a request with another body again.
    ComeBack,
    /// It does requests without a key.
    NoKey,
    /// It does not tell callers apart.
    AnyCaller,
}

struct Bank {
    fault: Fault,
    /// Whether payments have an id.
    has_ids: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    paid: i64,
    payments: Vec<i64>,
    /// The body and answer by key; no answer while the request runs.
    known: BTreeMap<String, (Value, Option<Answer>)>,
}

impl Bank {
    fn new(fault: Fault, has_ids: bool) -> Self {
        Self { fault, has_ids, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn pay(&self, request: Call, caller: Caller) -> Result<Answer, Unanswered> {
        let body = request.body.unwrap();
        let Some(key) = request.headers.get("Idempotency-Key") else {
            let is_done = self.fault == Fault::NoKey;
            return Ok(if is_done { self.done(&body) } else { Answer::new(400, "no key") });
        };
        if self.fault == Fault::RefusesQuotes && key.contains('"') {
            return Ok(Answer::new(400, "no UUID"));
        }
        let key = if self.fault == Fault::Quotes { key } else { key.trim_matches('"') };
        let caller = if self.fault == Fault::AnyCaller { Caller::First } else { caller };
        let key = format!("{caller:?} {key}");
        if let Some((known, answer)) = self.state().known.get(&key) {
            match self.fault {
                Fault::Forgets => {}
                Fault::ComeBack if *known != body => return Ok(Answer::new(409, "later")),
                Fault::Answers => return Ok(Answer::new(200, "done before")),
                fault if *known != body && fault != Fault::AnyBody => {
                    return Ok(Answer::new(422, "another body"));
                }
                _ => return Ok(answer.clone().unwrap_or(Answer::new(409, "it runs"))),
            }
        }
        if self.fault != Fault::Races {
            self.state().known.insert(key.clone(), (body.clone(), None));
        }
        // Others come in between.
        tokio::task::yield_now().await;
        let answer = self.done(&body);
        self.state().known.insert(key, (body, Some(answer.clone())));
        Ok(answer)
    }

    fn done(&self, body: &Value) -> Answer {
        let (mut state, amount) = (self.state(), body["amount"].as_i64().unwrap());
        state.paid += amount;
        state.payments.push(amount);
        match self.has_ids {
            true => Answer::new(201, json!({ "id": state.payments.len() })),
            false => Answer::new(201, "paid"),
        }
    }
}

/// Checks the bank as `handfast check service` does. `shows` is whether its state can be read.
async fn check_bank(bank: &Bank, shows: bool) -> Vec<Case> {
    let call = Call::post("/payments").body(json!({ "account": "alice", "amount": 5 }));
    let keyed = Keyed { call, has_other_caller: true, ..Keyed::default() };
    let state = async || match bank.state() {
        state if shows => json!({ "paid": state.paid, "payments": state.payments }),
        _ => Value::Null,
    };
    check(&keyed, async |request, caller| bank.pay(request, caller).await, state).await
}

#[tokio::test(start_paused = true)]
async fn each_fault_is_caught() {
    for (fault, breaks) in [
        (Fault::Nothing, &[][..]),
        (Fault::Forgets, &[AGAIN, TOGETHER, QUOTES, OTHER_BODY]),
        (Fault::Answers, &[AGAIN, TOGETHER, QUOTES, OTHER_BODY]),
        (Fault::Races, &[TOGETHER]),
        (Fault::Quotes, &[QUOTES]),
        (Fault::RefusesQuotes, &[QUOTES]),
        (Fault::AnyBody, &[OTHER_BODY]),
        (Fault::ComeBack, &[OTHER_BODY]),
        (Fault::NoKey, &[NO_KEY]),
        (Fault::AnyCaller, &[OTHER_CALLER]),
    ] {
        // An effect shows in the answer, in the state, or in both.
        for (has_ids, shows) in [(true, true), (true, false), (false, true)] {
            let cases = check_bank(&Bank::new(fault, has_ids), shows).await;
            let names: Vec<_> = cases.iter().map(|case| case.name.as_str()).collect();
            assert_eq!(names, ALL);
            for Case { name, verdict } in cases {
                let expected = breaks.contains(&name.as_str());
                let is_right = match &verdict {
                    Verdict::Breaks(how) => expected && how.contains("the request: POST /payments"),
                    verdict => !expected && *verdict == Verdict::Holds,
                };
                assert!(is_right, "{fault:?}, ids {has_ids}, state {shows}: {name}: {verdict:?}");
            }
        }
    }
}

#[tokio::test]
async fn what_would_not_show_is_not_tried() {
    let cases = check_bank(&Bank::new(Fault::Forgets, false), false).await;
    for Case { name, verdict } in cases {
        let tells = [OTHER_BODY, NO_KEY].contains(&name.as_str());
        assert_eq!(matches!(verdict, Verdict::NotTried(_)), !tells, "{name}: {verdict:?}");
    }
}

#[tokio::test]
async fn a_request_that_is_refused_with_every_key_is_not_tried() {
    let keyed = Keyed { call: Call::post("/payments"), ..Keyed::default() };
    let refuse = async |_, _| Ok(Answer::new(404, "nothing here"));
    let cases = check(&keyed, refuse, async || Value::Null).await;
    assert!(matches!(&cases[..], [Case { verdict: Verdict::NotTried(_), .. }]), "{cases:?}");
}

/// Its duplicates get 202 while it runs, and its sums are fractions.
#[tokio::test(start_paused = true)]
async fn a_right_service_with_other_habits_passes() {
    let bank = Bank::new(Fault::Nothing, true);
    let call = Call::post("/payments").body(json!({ "amount": 19.99 }));
    let pay = async |request: Call, caller| {
        let cents = request.body.as_ref().unwrap()["amount"].as_f64().unwrap() * 100.0;
        let answer = bank.pay(request.body(json!({ "amount": cents.round() as i64 })), caller);
        let answer = answer.await?;
        Ok(if answer.status == 409 { Answer::new(202, "it runs") } else { answer })
    };
    let state = async || json!(bank.state().paid as f64 / 100.0);
    for Case { name, verdict } in check(&Keyed { call, ..Keyed::default() }, pay, state).await {
        assert_eq!(verdict, Verdict::Holds, "{name}");
    }
}
