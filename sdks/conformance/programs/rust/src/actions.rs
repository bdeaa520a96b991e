//! Actions: application code that catches every error.

use std::collections::BTreeMap;

use axum::http::Method;
use futures_util::future::LocalBoxFuture;
use handfast_client::{
    Call, Handfast, Message, outside_transaction, session, template, wire::RunSaga,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Executor, raw_sql};
use tokio::sync::Notify;

use crate::{
    Result,
    blocks::{Tx, on_either_side},
    http,
};

/// What the actions of one run have seen.
#[derive(Default, Serialize)]
pub struct Report {
    raised: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    statuses: Vec<Option<u16>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    responses: Vec<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Action {
    id: String,
    #[serde(rename = "do")]
    verb: String,
    pub join: Option<String>,
    statement: String,
    resource: String,
    #[serde(rename = "type")]
    message_type: String,
    data: Value,
    templates: BTreeMap<String, (String, String)>,
    actions: Vec<Action>,
    beside: Vec<Action>,
    fail: bool,
    url: String,
    body: Value,
    times: Option<u32>,
    report: Option<bool>,
    saga: String,
    gid: Option<String>,
    outside: bool,
}

/// Runs deliveries and calls whose errors are in no report.
pub async fn run_unreported(actions: &[Action], tx: Tx<'_>) {
    for action in actions {
        action.run_alone(tx, &mut Report::default()).await;
    }
}

impl Action {
    pub fn is_start(&self) -> bool {
        self.verb == "start_saga"
    }

    /// Starts a saga through the client itself.
    pub async fn start(&self, hf: &Handfast, report: &mut Report) {
        let (sagas, run) = (hf.sagas(), RunSaga { gid: self.gid.clone(), ..RunSaga::default() });
        let start = sagas.start(&self.saga, &run);
        let result = if self.outside { outside_transaction(start).await } else { start.await };
        report.raised.extend(result.err().map(|_| self.id.clone()));
    }

    /// Runs it, and notes its id in `raised` if it fails.
    pub fn run<'a, C>(
        &'a self,
        tx: Tx<'a>,
        db: &'a mut C,
        report: &'a mut Report,
    ) -> LocalBoxFuture<'a, ()>
    where
        C: session::Connection,
        for<'c> &'c mut C: Executor<'c>,
    {
        Box::pin(async move {
            let result = match self.verb.as_str() {
                "deliver" | "call" | "step" => return self.run_alone(tx, report).await,
                "savepoint" => {
                    let (opened, beside_done) = (Notify::new(), Notify::new());
                    let block = async |db: &mut C| -> Result<()> {
                        for action in &self.actions {
                            action.run(tx, db, report).await;
                        }
                        opened.notify_one();
                        beside_done.notified().await;
                        if self.fail { Err("the savepoint fails".into()) } else { Ok(()) }
                    };
                    let savepoint = async {
                        let result = on_either_side!(tx, tx => tx.savepoint(db, block).await);
                        opened.notify_one();
                        result
                    };
                    let beside = async {
                        opened.notified().await;
                        run_unreported(&self.beside, tx).await;
                        beside_done.notify_one();
                    };
                    tokio::join!(savepoint, beside).0
                }
                // A joined connection has no methods to commit or roll back.
                verb => {
                    let sql = if verb == "sql" { self.statement.as_str() } else { verb };
                    db.execute(raw_sql(AssertSqlSafe(sql))).await.map(drop).map_err(Into::into)
                }
            };
            report.raised.extend(result.err().map(|_| self.id.clone()));
        })
    }

    /// Runs a delivery, a call or a step, which need no connection.
    pub async fn run_alone(&self, tx: Tx<'_>, report: &mut Report) {
        let result = match self.verb.as_str() {
            "call" => self.call(tx, report).await,
            "step" => self.step(tx).await,
            _ => self.deliver(tx).await,
        };
        report.raised.extend(result.err().map(|_| self.id.clone()));
    }

    async fn call(&self, tx: Tx<'_>, report: &mut Report) -> Result<()> {
        let headers = on_either_side!(tx, tx => tx.headers_for(&Method::POST))?;
        let mut is_fine = true;
        for _ in 0..self.times.unwrap_or(1) {
            let sent = http::send(Method::POST, &self.url, &headers, self.body.to_string()).await;
            if let (Ok(response), None | Some(true)) = (&sent, self.report) {
                let (status, headers) = (response.status(), response.headers());
                is_fine &= on_either_side!(tx, tx => tx.joined(status, headers)).is_ok();
            }
            is_fine &= sent.as_ref().is_ok_and(|response| response.status().is_success());
            report.statuses.push(sent.as_ref().ok().map(|response| response.status().as_u16()));
            report.responses.push(sent.map(|response| response.into_body()).unwrap_or_default());
        }
        if is_fine { Ok(()) } else { Err("a call has failed".into()) }
    }

    async fn step(&self, tx: Tx<'_>) -> Result<()> {
        let Tx::Opener(open) = tx else { return Err("a called service has no steps".into()) };
        let body = json!({ "amount": 30 });
        let step = open.step(&self.id, &self.resource, Call::post("/charges").body(body.clone()));
        let output = step.undo(Call::post("/refunds")).await?;
        if output == body { Ok(()) } else { Err("the step has another output".into()) }
    }

    async fn deliver(&self, tx: Tx<'_>) -> Result<()> {
        let mut data = self.data.clone();
        for (field, (text, source)) in &self.templates {
            data[field] = format!("{text}{}", template(source)).into();
        }
        let message = Message::new(&self.message_type, data);
        on_either_side!(tx, tx => tx.message(&self.id, &self.resource, message).await)?;
        Ok(())
    }
}
