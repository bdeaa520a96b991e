//! Starting the runs of a saga in code.

use std::time::Duration;

use hyper::Method;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use super::{Data, Saga};
use crate::{
    Error, Handfast, NotDone, Open, Outcome, Transaction, Value,
    client::REUSED,
    connection::{
        backoff::Backoff,
        http::Call,
        link::{escape, json},
    },
    join::Callee,
    transactions::saga::with_client_labels,
    transactions::{block::or_unknown, start},
    wire::{Branch, RawJson, RunSaga, Wait},
};

/// How long the node may hold back its response to a start that waits.
const RESPONSE_WITHIN: Duration = Duration::from_secs(30);

/// A transaction that a saga can [start in](Saga::start_in): an [`Open`] or a [`Callee`].
pub trait Block: sealed::AsOpen {}

impl Block for Open {}
impl Block for Callee {}

mod sealed {
    pub trait AsOpen: Sync {
        fn as_open(&self) -> &crate::Open;
    }
}

impl sealed::AsOpen for Open {
    fn as_open(&self) -> &Open {
        self
    }
}

impl sealed::AsOpen for Callee {
    fn as_open(&self) -> &Open {
        &self.0
    }
}

impl<I: Data> Saga<I> {
    /// Runs this version of the saga, and waits until the run is decided or
    /// [paused](crate::Unknown::paused_step), also while the node is away. Dropping the future, as
    /// `tokio::time::timeout` does, ends only the wait.
    ///
    /// The same gid with the same input is the same run, whichever version that has. With `None`,
    /// the run gets a new gid. A worker must have stored the saga.
    ///
    /// # Errors
    /// The run did not start, so nothing of it can happen.
    pub async fn run<'g>(
        &self,
        hf: &Handfast,
        gid: impl Into<Option<&'g str>>,
        input: &I,
    ) -> Result<Outcome, Error> {
        let run = self.request(gid.into(), input)?;
        begin(hf, &self.declaration.settings.name, run, input).await
    }

    /// As [`run`](Self::run), but returns as soon as the node has the run, which
    /// [`Unknown::is_running`](crate::Unknown::is_running) tells. Inside a block, use
    /// [`start_in`](Self::start_in): there this fails, except
    /// [`outside_transaction`](crate::outside_transaction).
    ///
    /// # Errors
    /// The run did not start, so nothing of it can happen.
    pub async fn start<'g>(
        &self,
        hf: &Handfast,
        gid: impl Into<Option<&'g str>>,
        input: &I,
    ) -> Result<Outcome, Error> {
        let mut run = self.request(gid.into(), input)?;
        run.wait = Some(Wait::None);
        begin(hf, &self.declaration.settings.name, run, input).await
    }

    /// Starts a run if and only if the open transaction commits. The run appears shortly after.
    ///
    /// # Errors
    /// The start is not added to the transaction.
    pub async fn start_in(&self, tx: &impl Block, gid: &str, input: &I) -> Result<(), NotDone> {
        tx.as_open().add(self.start_branch(gid, input)?).await.map(drop)
    }

    /// As [`start_in`](Self::start_in), for a transaction or a message that is not yet begun.
    ///
    /// # Errors
    /// [`Error::Setup`]: the declaration or the input is wrong.
    pub fn start_with(&self, tx: Transaction, gid: &str, input: &I) -> Result<Transaction, Error> {
        Ok(tx.with(self.start_branch(gid, input)?))
    }

    /// The branch is named after the gid, so that adding it again is safe.
    fn start_branch(&self, gid: &str, input: &I) -> Result<Branch, Error> {
        if self.start_delay_ms.is_some() {
            let why = "a start in a transaction takes no `with_delay`: use `with_commit`, or \
                       `start_saga(…).delay(…)` of the transaction";
            return Err(Error::Setup(why.into()));
        }
        let digest: String = Sha256::digest(gid)[..6].iter().map(|b| format!("{b:02x}")).collect();
        let (saga, run) = (&self.declaration.settings.name, self.request(Some(gid), input)?);
        Ok(start::literal_branch(&format!("start-{digest}"), saga, &run))
    }

    fn request(&self, gid: Option<&str>, input: &I) -> Result<RunSaga, Error> {
        self.declaration.validate()?;
        // JSON has no NaN, for example, and the functions could not read its null.
        let json = serde_json::to_value(input).and_then(|json| I::deserialize(&json).map(|_| json));
        let wrong = |why| Error::Setup(format!("the input of {}: {why}", self.declaration.label()));
        let input = match json.map_err(|error| wrong(format!("JSON cannot hold it: {error}")))? {
            object @ Value::Object(_) => Some(object),
            _ => return Err(wrong("it must be an object in JSON, such as a struct".into())),
        };
        let run = RunSaga {
            gid: gid.map(Into::into),
            input,
            version: Some(self.declaration.settings.version),
            labels: self.start_labels.clone(),
            delay_ms: self.start_delay_ms,
            ..Default::default()
        };
        Ok(run)
    }
}

/// A repeated start may reach the code of another version, and must still find its run.
async fn begin(
    hf: &Handfast,
    saga: &str,
    mut run: RunSaga,
    input: &impl Data,
) -> Result<Outcome, Error> {
    start::check_not_in_block(saga)?;
    let input = with_all_digits(input, &run.input.take().unwrap_or_default());
    let error = match send(hf, saga, &run, &input).await {
        Err(error) => error,
        outcome => return outcome,
    };
    let may_exist = error.problem().is_some_and(|it| it.code == REUSED || it.code == "bad_input");
    let Some(gid) = run.gid.as_deref().filter(|_| may_exist) else { return Err(error) };
    let first = match hf.get(gid).await {
        Ok(first) => first,
        Err(Error::NotFound(_) | Error::Refused(_) | Error::BadRequest(_)) => return Err(error),
        Err(why) => {
            let why = format!("another version may have this run: {why}");
            return Ok(Outcome::Unknown(hf.unknown(gid, why)));
        }
    };
    let version = first.saga.and_then(|it| it.strip_prefix(saga)?.strip_prefix('@')?.parse().ok());
    if version.is_none() || version == run.version {
        return Err(error);
    }
    run.version = version;
    send(hf, saga, &run, &input).await
}

/// The input as it is sent. Its `tree` has rounded the numbers of a [`RawJson`] in it.
fn with_all_digits(input: &impl Data, tree: &Value) -> RawJson {
    // An `f32` has other digits in a tree, and a repeated start must send those that 0.6.0 sent.
    let text =
        RawJson::of(input).ok().filter(|text| text.read::<Value>().is_ok_and(|it| it == *tree));
    text.unwrap_or_else(|| RawJson::of(tree).expect("a JSON value is JSON"))
}

/// The body of a start. `run` has neither a gid nor an input.
#[derive(Serialize)]
struct StartBody<'r> {
    gid: String,
    input: &'r RawJson,
    #[serde(flatten)]
    run: &'r RunSaga,
}

async fn send(hf: &Handfast, saga: &str, run: &RunSaga, input: &RawJson) -> Result<Outcome, Error> {
    let waits = run.wait.is_none();
    let within = if waits { RESPONSE_WITHIN } else { Duration::ZERO };
    let path = format!("/v1/sagas/{}:run", escape(saga));
    let mut run = with_client_labels(hf, run)?;
    let given_gid = run.gid.take();
    let post = |gid| {
        let body = Some(json(&StartBody { gid, input, run: &run }));
        hf.link.call_within(Method::POST, path.clone(), body, within)
    };
    let (gid, mut call) = hf.send_named(given_gid.as_deref(), false, post).await;
    let mut backoff = Backoff::polling();
    loop {
        let is_final = !waits || is_final_response(hf, &call);
        match hf.outcome_of(&gid, call)? {
            Outcome::Unknown(run) if waits && run.is_running() && run.paused_step().is_none() => {
                // The run has begun, so a refusal to show it says nothing about its outcome.
                return Ok(or_unknown(hf, &run.gid, hf.wait(&run.gid, Duration::MAX).await));
            }
            // Reading the gid cannot replace the response, because it may belong to other work.
            Outcome::Unknown(run) if !run.is_running() && !is_final => backoff.wait().await,
            outcome => return Ok(outcome),
        };
        call = post(gid.clone()).await;
        call.may_have_arrived = true;
    }
}

/// Whether a repeated request would only get the same.
fn is_final_response(hf: &Handfast, call: &Call) -> bool {
    match &call.last {
        Ok(answer) => (400..500).contains(&answer.status) && !matches!(answer.status, 408 | 429),
        Err(_) => !hf.link.transport.carrier.can_reconnect(),
    }
}
