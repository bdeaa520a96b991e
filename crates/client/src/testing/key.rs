//! Tests whether a service handles its own `Idempotency-Key`: the same request twice is done once,
//! and both get the same answer.
//!
//! A service that ignores keys can answer two requests alike. So the test first sends two requests
//! with different keys, and learns from them how a second effect shows: in the answer, such as a
//! new id, or in the state. If it shows in neither, the cases that need it are not tried.

use std::time::Duration;

use serde_json::{Value, json};

use super::{
    Answer, Unanswered,
    run::short,
    service::{Case, ROUNDS, Verdict},
};
use crate::Call;

const KEY: &str = "Idempotency-Key";
/// How often a request is repeated while the service still processes its duplicate.
const REPEATS_MAX: u32 = 40;
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The digits of a number with a fraction that count. Sums of many have errors in the last ones.
const DIGITS: f64 = 12.0;

/// What is tested.
#[derive(Clone, Debug, Default)]
pub struct Keyed {
    /// The request, without its key. It must succeed whenever it is sent.
    pub call: Call,
    /// A body of another request. By default, a number or text in the first one is changed.
    pub other_body: Option<Value>,
    /// Whether the service also accepts requests without a key.
    pub is_optional: bool,
    /// Whether there is a second caller.
    pub has_other_caller: bool,
}

/// Who sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The caller of all requests but one.
    First,
    /// Another one, who happens to use the same key.
    Other,
}

/// Tests a request in every case that an idempotency key is for, and returns the results. The
/// effects stay.
///
/// `send` sends a request with its headers. `snapshot` returns the state that the request changes;
/// nothing else may change it during the test. If it always returns the same, only the answers are
/// compared.
pub async fn check<F, S>(keyed: &Keyed, send: F, snapshot: S) -> Vec<Case>
where
    F: AsyncFn(Call, Caller) -> Result<Answer, Unanswered>,
    S: AsyncFn() -> Value,
{
    let (quotes, status, effect, ids) = Default::default();
    let mut test = Test { keyed, send, snapshot, quotes, status, effect, ids };
    if let Err(ended) = test.learn().await {
        return vec![Case { name: "a request with a new key".into(), verdict: ended }];
    }
    let mut cases = Vec::new();
    let mut add = |name: &str, ended: Ended| {
        let verdict = ended.err().unwrap_or(Verdict::Holds);
        cases.push(Case { name: name.into(), verdict });
    };
    add("the same request again", test.again(test.quotes).await);
    add("the same request twice at the same time", test.together().await);
    add("the same key with and without quotes", test.again(!test.quotes).await);
    add("the same key with another body", test.other_body().await);
    add("no key", test.no_key().await);
    if keyed.has_other_caller {
        add("the same key from another caller", test.other_caller().await);
    }
    cases
}

struct Test<'a, F, S> {
    keyed: &'a Keyed,
    send: F,
    snapshot: S,
    /// Whether keys are sent in quotes.
    quotes: bool,
    /// The status of a request that is done.
    status: u16,
    /// What one request changes in the state; null if that does not show.
    effect: Value,
    /// Whether the answers to different requests differ.
    ids: bool,
}

/// The end of a case. An error ends it early.
type Ended<T = ()> = Result<T, Verdict>;

impl<F, S> Test<'_, F, S>
where
    F: AsyncFn(Call, Caller) -> Result<Answer, Unanswered>,
    S: AsyncFn() -> Value,
{
    /// Learns whether the service wants quotes, and how an effect shows.
    async fn learn(&mut self) -> Ended {
        let before = (self.snapshot)().await;
        let mut first = self.send(&self.request(&new_key())).await?;
        if !is_done(&first) {
            self.quotes = true;
            first = self.done(&self.request(&new_key())).await?;
        }
        self.status = first.status;
        self.effect = change(&before, &(self.snapshot)().await);
        self.ids = self.done(&self.request(&new_key())).await?.body != first.body;
        Ok(())
    }

    /// Twice, one after the other; the second time with or without quotes.
    async fn again(&self, quotes: bool) -> Ended {
        self.can_tell()?;
        let key = new_key();
        let first = self.done(&self.request(&key)).await?;
        let state = (self.snapshot)().await;
        let again = self.keyed.call.clone().header(KEY, &written(&key, quotes));
        let second = self.send(&again).await?;
        same(&again, &first, &second)?;
        self.unchanged(&again, &state).await
    }

    /// Twice at the same time, with several keys.
    async fn together(&self) -> Ended {
        self.can_tell()?;
        for _ in 0..ROUNDS {
            let request = self.request(&new_key());
            let before = (self.snapshot)().await;
            let (first, second) = tokio::join!(self.settle(&request), self.settle(&request));
            let (first, second) = (first?, second?);
            if !is_done(&first) && !is_done(&second) {
                return Err(breaks(&request, &format!("both {}", shown(&first))));
            }
            same(&request, &first, &second)?;
            let effect = change(&before, &(self.snapshot)().await);
            if effect != self.effect {
                let how = format!("together they change {effect}, and one alone {}", self.effect);
                return Err(breaks(&request, &how));
            }
        }
        Ok(())
    }

    async fn other_body(&self) -> Ended {
        let body = self.keyed.other_body.clone();
        let body = body.or_else(|| self.keyed.call.body.as_ref().and_then(altered));
        let not_tried = |why: &str| Verdict::NotTried(why.into());
        let body = body.ok_or_else(|| not_tried("there is no other body"))?;
        let key = new_key();
        let other = |key: &str| self.request(key).body(body.clone());
        let alone = self.send(&other(&new_key())).await?;
        if !is_done(&alone) {
            let why = format!("the body {body} is refused with a new key, too: {}", shown(&alone));
            return Err(not_tried(&why));
        }
        self.done(&self.request(&key)).await?;
        let state = (self.snapshot)().await;
        let request = other(&key);
        self.refused(&request).await?;
        self.unchanged(&request, &state).await
    }

    async fn no_key(&self) -> Ended {
        if self.keyed.is_optional {
            return self.done(&self.keyed.call).await.map(drop);
        }
        let state = (self.snapshot)().await;
        self.refused(&self.keyed.call).await?;
        self.unchanged(&self.keyed.call, &state).await
    }

    async fn other_caller(&self) -> Ended {
        self.can_tell()?;
        let request = self.request(&new_key());
        let first = self.done(&request).await?;
        let before = (self.snapshot)().await;
        let other = (self.send)(request.clone(), Caller::Other).await.map_err(unanswered)?;
        if matches!(other.status, 401 | 403) {
            return Err(Verdict::NotTried(format!("the other caller gets {}", shown(&other))));
        }
        let effect = change(&before, &(self.snapshot)().await);
        let is_replay = self.ids && other.body == first.body;
        if !is_done(&other) || is_replay || effect != self.effect {
            let how =
                format!("the first caller gets {}, the other {}", shown(&first), shown(&other));
            return Err(breaks(&request, &how));
        }
        Ok(())
    }

    /// The request with this key.
    fn request(&self, key: &str) -> Call {
        self.keyed.call.clone().header(KEY, &written(key, self.quotes))
    }

    async fn send(&self, request: &Call) -> Ended<Answer> {
        (self.send)(request.clone(), Caller::First).await.map_err(unanswered)
    }

    /// Sends a request that must succeed before anything can be tested.
    async fn done(&self, request: &Call) -> Ended<Answer> {
        let answer = self.send(request).await?;
        if is_done(&answer) { Ok(answer) } else { Err(Verdict::NotTried(shown(&answer))) }
    }

    /// Sends a request, and repeats it while the answer says that its duplicate is still running.
    async fn settle(&self, request: &Call) -> Ended<Answer> {
        let mut answer = self.send(request).await?;
        for _ in 0..REPEATS_MAX {
            let is_accepted = answer.status == 202 && self.status != 202;
            if !comes_back(&answer) && !is_accepted {
                break;
            }
            let pause = answer.retry_after.unwrap_or(PAUSE).min(PAUSE_MAX);
            tokio::time::sleep(pause).await;
            answer = self.send(request).await?;
        }
        Ok(answer)
    }

    /// Sends a request that must be refused for good.
    async fn refused(&self, request: &Call) -> Ended {
        let answer = self.send(request).await?;
        match answer.status {
            400..500 if !comes_back(&answer) => Ok(()),
            400.. => Err(breaks(request, &format!("{}: clients send it again", shown(&answer)))),
            _ => Err(breaks(request, &format!("it is not refused: {}", shown(&answer)))),
        }
    }

    async fn unchanged(&self, request: &Call, before: &Value) -> Ended {
        match change(before, &(self.snapshot)().await) {
            Value::Null => Ok(()),
            effect => Err(breaks(request, &format!("it changes the state: {effect}"))),
        }
    }

    /// Whether a second effect would show.
    fn can_tell(&self) -> Ended {
        match self.ids || !self.effect.is_null() {
            true => Ok(()),
            false => Err(Verdict::NotTried("neither answers nor state show an effect".into())),
        }
    }
}

fn new_key() -> String {
    uuid::Uuid::now_v7().to_string()
}

fn written(key: &str, quotes: bool) -> String {
    if quotes { format!("\"{key}\"") } else { key.into() }
}

fn is_done(answer: &Answer) -> bool {
    (200..300).contains(&answer.status)
}

/// Whether the answer tells the client to send the same request again.
fn comes_back(answer: &Answer) -> bool {
    matches!(answer.status, 408 | 409 | 425 | 429 | 500..)
}

fn same(request: &Call, first: &Answer, second: &Answer) -> Ended {
    match (first.status, &first.body) == (second.status, &second.body) {
        true => Ok(()),
        false => {
            Err(breaks(request, &format!("one {}, the other {}", shown(first), shown(second))))
        }
    }
}

fn unanswered(why: Unanswered) -> Verdict {
    Verdict::NotTried(why.to_string())
}

fn shown(answer: &Answer) -> String {
    format!("{} {}", answer.status, short(&answer.body))
}

/// What was wrong, and with which request.
fn breaks(request: &Call, how: &str) -> Verdict {
    let key = request.headers.get(KEY).map(|key| format!(" with {KEY}: {key}"));
    let body = request.body.as_ref().map(|body| format!(" {}", short(body)));
    let (key, body) = (key.unwrap_or_default(), body.unwrap_or_default());
    Verdict::Breaks(format!("{how}; the request: {}{body}{key}", request.call))
}

/// What changed: numbers by how much, lists by how many, and for everything else, that it did. Null
/// if nothing did.
fn change(before: &Value, after: &Value) -> Value {
    match (before, after) {
        _ if before == after => Value::Null,
        (Value::Number(one), Value::Number(two)) => match (one.as_i64(), two.as_i64()) {
            (Some(one), Some(two)) => json!(two.saturating_sub(one)),
            _ => difference(one.as_f64().unwrap_or_default(), two.as_f64().unwrap_or_default()),
        },
        (Value::Array(one), Value::Array(two)) if one.len() != two.len() => {
            json!(two.len() as i64 - one.len() as i64)
        }
        (Value::Object(one), Value::Object(two)) if one.keys().eq(two.keys()) => {
            let changes = one.iter().map(|(name, old)| (name.clone(), change(old, &two[name])));
            changes.filter(|(_, change)| !change.is_null()).collect()
        }
        _ => json!("changed"),
    }
}

/// By how much a number has changed, without the digits that the subtraction makes up.
fn difference(before: f64, after: f64) -> Value {
    let whole_digits = before.abs().max(after.abs()).log10().ceil();
    let places = (DIGITS - whole_digits).clamp(0.0, 2.0 * DIGITS) as usize;
    let text = format!("{:.places$}", after - before);
    match text.parse::<f64>().unwrap_or_default() {
        whole if whole.fract() == 0.0 => json!(whole as i64),
        fraction => json!(fraction),
    }
}

/// The same value with one number or text changed.
fn altered(value: &Value) -> Option<Value> {
    Some(match value {
        Value::Number(number) => match number.as_i64() {
            Some(whole) => json!(whole.checked_add(1)?),
            None => json!(number.as_f64().filter(|it| it + 1.0 != *it)?.floor() + 1.0),
        },
        Value::String(text) => json!(format!("{text}x")),
        Value::Array(items) => {
            let (at, item) =
                items.iter().enumerate().find_map(|(at, v)| Some((at, altered(v)?)))?;
            let mut items = items.clone();
            items[at] = item;
            items.into()
        }
        Value::Object(fields) => {
            let numbers_first = |(_, value): &(&String, &Value)| !value.is_number();
            let mut all: Vec<_> = fields.iter().collect();
            all.sort_by_key(numbers_first);
            let (name, new) = all.into_iter().find_map(|(name, v)| Some((name, altered(v)?)))?;
            let mut fields = fields.clone();
            fields.insert(name.clone(), new);
            fields.into()
        }
        Value::Null | Value::Bool(_) => return None,
    })
}
