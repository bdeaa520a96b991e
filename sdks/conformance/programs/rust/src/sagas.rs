//! Sagas in workers, whose functions ask the scenario what to do.

use std::time::Duration;

use axum::http::{HeaderMap, Method};
use handfast_client::{
    Handfast, Outcome, Retry,
    wire::{Branch, Compensation, OnExhausted, StepLimit, duration_ms},
    worker::{Context, Failure, Output, RetryLater, Saga, Step, Worker},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, Serializer, ser::Error as _};
use serde_json::{Value, json};

use crate::{
    Result,
    command::Command,
    database::{Pool, Pools, either, execute},
    http,
    transactions::told,
    with_commit,
};

static WORKER: Mutex<Option<Worker>> = Mutex::new(None);

#[derive(Deserialize)]
pub struct SagaFields {
    name: String,
    version: u32,
    edition: Option<u16>,
    deadline_ms: u64,
    input: Value,
    on_exhausted: Option<OnExhausted>,
    queue: Option<QueueFields>,
    branches: Vec<Value>,
}

#[derive(Deserialize)]
struct QueueFields {
    key: Option<String>,
    concurrency: Option<u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FunctionFields {
    name: String,
    function: String,
    #[serde(default)]
    undo: bool,
    #[serde(default)]
    needs: Vec<String>,
    retry: Option<Retry>,
    undo_retry: Option<Retry>,
    timeout: Option<String>,
    concurrency: Option<usize>,
    #[serde(default)]
    limit: StepLimit,
    compensation: Option<Compensation>,
    on_exhausted: Option<OnExhausted>,
}

#[derive(Serialize, Deserialize)]
pub struct Order {
    note: String,
    count: i64,
    price: String,
    lines: Vec<String>,
}

/// What a function needs to ask the scenario.
#[derive(Clone)]
struct Hook {
    url: String,
    version: u32,
    step: &'static str,
    needs: Vec<&'static str>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HookResponse {
    sql: Vec<String>,
    swallow: bool,
    block_ms: u64,
    hang: Option<String>,
    exit: bool,
    await_run: Option<String>,
    start_child: Option<Child>,
    pause: Option<String>,
    retry_later_ms: Option<u64>,
    refuse: Option<Value>,
    fail: bool,
    bad_output: bool,
    output: Value,
}

/// The output of a function. `None` has no JSON.
#[derive(Deserialize)]
#[serde(from = "Value")]
struct HookOutput(Option<Value>);

impl From<Value> for HookOutput {
    fn from(value: Value) -> Self {
        Self(Some(value))
    }
}

impl Serialize for HookOutput {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_ref().ok_or_else(|| S::Error::custom("it has no JSON"))?.serialize(serializer)
    }
}

#[derive(Deserialize)]
struct Child {
    saga: String,
    gid: String,
}

pub async fn run(hf: &Handfast, pools: &Pools, command: &Command) -> Result<String> {
    let sagas = command.sagas.iter().map(|fields| declare(fields, pools, command));
    let mut sagas = sagas.collect::<Result<Vec<_>>>()?;
    if let Some(ms) = command.delay_ms {
        sagas[0] = sagas[0].with_delay(Duration::from_millis(ms));
    }
    let (gid, input) = (command.gid.as_deref(), command.input.clone().unwrap_or_default());
    let result = match command.op.as_str() {
        "code_definition" => json!({ "definition": sagas[0].definition()? }),
        "code_start" => match sagas[0].start(hf, gid, &Order::deserialize(input)?).await? {
            Outcome::Unknown(run) if run.is_running() => json!({ "started": run.gid }),
            other => return told(&other),
        },
        "code_run" => match sagas[0].run(hf, gid, &Order::deserialize(input)?).await? {
            Outcome::Unknown(ref run) if let Some(step) = run.paused_step() => {
                json!({ "outcome": "paused", "gid": run.gid, "step": step.name })
            }
            other => return told(&other),
        },
        "code_with_commit" => return with_commit::run(hf, pools, command, &sagas[0]).await,
        "code_work" => {
            let mut worker = sagas.iter().fold(hf.worker(), |worker, saga| worker.saga(saga));
            if let Some(ms) = command.grace_ms {
                worker = worker.grace(Duration::from_millis(ms));
            }
            if let Some(ms) = command.remove_rows_after_ms {
                worker = worker.remove_barrier_rows_after(Duration::from_millis(ms));
            }
            let worker = worker.concurrency(command.concurrency.unwrap_or(64)).start().await?;
            *WORKER.lock() = Some(worker);
            json!({ "working": true })
        }
        "code_list" => {
            let filter = handfast_client::wire::ListFilter {
                saga: Some(command.name.clone()),
                ..Default::default()
            };
            let lines = hf.list_all(&filter).await?.transactions;
            json!({ "gids": Vec::from_iter(lines.iter().map(|line| &line.gid)) })
        }
        "code_erase" => {
            let done = match gid {
                Some(gid) => hf.erase_run(gid, "on request").await?,
                None => hf.erase_labelled(&[("customer", command.name.as_str())], "").await?,
            };
            json!({ "erased": done.erased, "unfinished": Vec::from_iter(done.unfinished.keys()) })
        }
        "code_stop" => {
            let worker = WORKER.lock().take();
            worker.ok_or("no worker runs")?.stop().await?;
            json!({ "working": false })
        }
        other => return Err(format!("there is no command `{other}`").into()),
    };
    Ok(result.to_string())
}

fn declare(fields: &SagaFields, pools: &Pools, command: &Command) -> Result<Saga<Order>> {
    let mut saga = Saga::new(&fields.name, fields.version)
        .deadline(Duration::from_millis(fields.deadline_ms))
        .input_schema(fields.input.clone());
    if let Some(year) = fields.edition {
        saga = saga.edition(year);
    }
    if let Some(what) = fields.on_exhausted {
        saga = saga.on_exhausted(what);
    }
    if let Some(queue) = &fields.queue {
        if let Some(key) = &queue.key {
            saga = saga.queue_key(key);
        }
        if let Some(runs) = queue.concurrency {
            saga = saga.queue_concurrency(runs);
        }
    }
    for branch in &fields.branches {
        if branch["kind"] == "wait" && branch["undo"] == true {
            add_wait_with_undo(&mut saga, branch.clone(), (fields.version, pools, command))?;
            continue;
        }
        if branch.get("function").is_none() {
            saga.branch(Branch::deserialize(branch)?);
            continue;
        }
        let function = FunctionFields::deserialize(branch)?;
        let hook = Hook {
            url: command.hook.clone(),
            version: fields.version,
            step: function.name.clone().leak(),
            needs: function.needs.iter().map(|name| &*name.clone().leak()).collect(),
        };
        match function.function.as_str() {
            "external" => add_external(&mut saga, &function, hook)?,
            _ => add_transaction(&mut saga, &function, hook, pools, &command.database)?,
        }
    }
    Ok(saga)
}

fn add_external(saga: &mut Saga<Order>, fields: &FunctionFields, hook: Hook) -> Result<()> {
    let own = hook.clone();
    let step = saga.external(hook.step, async move |cx| own.ask(&cx, None).await?.obey(&cx).await);
    let step = with_options(step, fields, &hook)?;
    if fields.undo {
        step.undo(async move |cx, output| {
            hook.ask(&cx, Some(output.and_then(|it| it.0).unwrap_or_default()))
                .await?
                .obey(&cx)
                .await
                .map(drop)
        });
    }
    Ok(())
}

/// Asks the hook, runs its statements on a connection, and obeys it.
macro_rules! in_transaction {
    ($hook:expr, $cx:expr, $db:expr, $output:expr) => {{
        let response = $hook.ask(&$cx, $output).await?;
        execute!($db, &response.sql, response.swallow);
        response.obey(&$cx).await
    }};
}

fn add_wait_with_undo(
    saga: &mut Saga<Order>,
    mut fields: Value,
    (version, pools, command): (u32, &Pools, &Command),
) -> Result<()> {
    fields.as_object_mut().ok_or("a branch is an object")?.remove("undo");
    let wait = Branch::deserialize(fields)?;
    let id = wait.id.clone().unwrap_or_default();
    let step: &str = wait.name.clone().leak();
    let hook = Hook { url: command.hook.clone(), version, step, needs: vec![step] };
    saga.branch(wait);
    let output = Output::<Value>::named(step);
    either!(pool_of(pools, &command.database)?, pool => {
        saga.undo_signal_in(output, &id, &pool, async move |cx, db, _| {
            in_transaction!(hook, cx, db, Some(Value::Null)).map(drop)
        });
    });
    Ok(())
}

/// A definition needs no database, and a pool connects only when it is used.
fn pool_of(pools: &Pools, database: &str) -> Result<Pool> {
    pools.of(if database.is_empty() { "postgres://127.0.0.1:1" } else { database })
}

fn add_transaction(
    saga: &mut Saga<Order>,
    fields: &FunctionFields,
    hook: Hook,
    pools: &Pools,
    database: &str,
) -> Result<()> {
    let pool = pool_of(pools, database)?;
    let (name, own) = (hook.step, hook.clone());
    either!(pool, pool => match fields.function.as_str() {
        "transaction" => {
            let step = saga.transaction(name, &pool, async move |cx, db| {
                in_transaction!(own, cx, db, None)
            });
            let step = with_options(step, fields, &hook)?;
            if fields.undo {
                step.undo(async move |cx, db, output: HookOutput| {
                    in_transaction!(hook, cx, db, output.0).map(drop)
                });
            }
        }
        "after_commit" => {
            let step = saga.after_commit_in(name, &pool, async move |cx, db| {
                in_transaction!(own, cx, db, None).map(drop)
            });
            with_options(step, fields, &hook)?;
        }
        other => return Err(format!("no scenario of workers has the function `{other}`").into()),
    });
    Ok(())
}

fn with_options<'s, O, K>(
    mut step: Step<'s, Order, O, K>,
    fields: &FunctionFields,
    hook: &Hook,
) -> Result<Step<'s, Order, O, K>> {
    for name in &hook.needs {
        step = step.needs(Output::<Value>::named(name));
    }
    if let Some(retry) = fields.retry {
        step = step.retry(retry);
    }
    if let Some(retry) = fields.undo_retry {
        step = step.undo_retry(retry);
    }
    if let Some(timeout) = &fields.timeout {
        step = step.timeout(Duration::from_millis(duration_ms(timeout)?));
    }
    if let Some(calls) = fields.concurrency {
        step = step.concurrency(calls);
    }
    if let Some(calls) = fields.limit.concurrency {
        step = step.limit_concurrency(calls);
    }
    if let Some(rate) = &fields.limit.rate {
        step = step.limit_rate(rate);
    }
    if let Some(what) = fields.on_exhausted {
        step = step.on_exhausted(what);
    }
    if let Some(compensation) = fields.compensation {
        step = step.compensation(compensation);
    }
    Ok(step)
}

impl Hook {
    /// Only an undo has `output`.
    async fn ask(
        &self,
        cx: &Context<Order>,
        output: Option<Value>,
    ) -> Result<HookResponse, Failure> {
        let mut given = json!({
            "version": self.version, "step": self.step, "call": "do",
            "gid": cx.gid(), "key": cx.key(),
            "input": cx.input, "outputs": {},
        });
        for name in &self.needs {
            given["outputs"][name] = cx.output(Output::named(name))?;
        }
        if let Some(output) = output {
            given["call"] = "undo".into();
            given["output"] = output;
        }
        // The provider acts on this request even if it is dropped, so the undo must wait for it.
        let response = cx.uncancellable(send(Method::POST, &self.url, given.to_string())).await?;
        Ok(HookResponse::deserialize(response)?)
    }
}

impl HookResponse {
    async fn obey(self, cx: &Context<Order>) -> Result<HookOutput, Failure> {
        // It blocks the only thread of the program's runtime.
        std::thread::sleep(Duration::from_millis(self.block_ms));
        if let Some(url) = &self.hang {
            cx.uncancellable(send(Method::GET, url, String::new())).await?;
        }
        if self.exit {
            std::process::exit(1);
        }
        if let Some(gid) = &self.await_run {
            let _ = cx.handfast().wait(gid, Duration::MAX).await?;
        }
        if let Some(Child { saga, gid }) = &self.start_child {
            let run =
                handfast_client::wire::RunSaga { gid: Some(gid.clone()), ..Default::default() };
            let _ = cx.handfast().sagas().start(saga, &run).await?;
        }
        if let Some(url) = &self.pause {
            send(Method::GET, url, String::new()).await?;
        }
        if let Some(ms) = self.retry_later_ms {
            return Err(RetryLater::new(Duration::from_millis(ms)).into());
        }
        match (self.refuse, self.fail) {
            (Some(body), _) => Err(Failure::refusal(body)),
            (None, true) => Err("the scenario has asked for a failure".into()),
            (None, false) => Ok(HookOutput((!self.bad_output).then_some(self.output))),
        }
    }
}

async fn send(method: Method, url: &str, body: String) -> Result<Value> {
    Ok(http::send(method, url, &HeaderMap::new(), body).await?.into_body())
}
