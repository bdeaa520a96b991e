//! Actions: application code that catches every error.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;
use handfast_client::{Message, Open, session, template};
use serde::Deserialize;
use serde_json::Value;
use sqlx::{AssertSqlSafe, Executor, raw_sql};

use crate::Result;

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
    fail: bool,
}

impl Action {
    /// Runs it, and notes its id in `raised` if it fails.
    pub fn run<'a, C>(
        &'a self,
        open: &'a Open,
        db: &'a mut C,
        raised: &'a mut Vec<String>,
    ) -> LocalBoxFuture<'a, ()>
    where
        C: session::Connection,
        for<'c> &'c mut C: Executor<'c>,
    {
        Box::pin(async move {
            let result = match self.verb.as_str() {
                "deliver" => self.deliver(open).await,
                "savepoint" => {
                    let block = async |db: &mut C| {
                        for action in &self.actions {
                            action.run(open, db, raised).await;
                        }
                        if self.fail { Err("the savepoint fails".into()) } else { Ok(()) }
                    };
                    open.savepoint(db, block).await
                }
                // A joined connection has no methods to commit or roll back.
                verb => {
                    let sql = if verb == "sql" { self.statement.as_str() } else { verb };
                    db.execute(raw_sql(AssertSqlSafe(sql))).await.map(drop).map_err(Into::into)
                }
            };
            raised.extend(result.err().map(|_| self.id.clone()));
        })
    }

    /// Runs a delivery, which needs no connection.
    pub async fn run_alone(&self, open: &Open, raised: &mut Vec<String>) {
        raised.extend(self.deliver(open).await.err().map(|_| self.id.clone()));
    }

    async fn deliver(&self, open: &Open) -> Result<()> {
        let mut data = self.data.clone();
        for (field, (text, source)) in &self.templates {
            data[field] = format!("{text}{}", template(source)).into();
        }
        open.message(&self.id, &self.resource, Message::new(&self.message_type, data)).await?;
        Ok(())
    }
}
