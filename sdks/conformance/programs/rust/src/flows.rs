//! Flows.

use handfast_client::{Flows, wire::FlowRunFilter};
use serde_json::{Value, json};

use crate::{Result, command::Command};

pub async fn run(flows: Flows, command: &Command) -> Result<Value> {
    let Command { name, definition, correlationid, .. } = command;
    Ok(match (command.op.as_str(), command.start) {
        ("apply_flow", None) => json!(flows.apply(definition).await?),
        ("apply_flow", Some(start)) => json!(flows.apply_from(definition, start).await?),
        ("flows", _) => json!({ "flows": flows.list().await? }),
        ("flow", _) => json!(flows.get(name).await?),
        ("flow_runs", _) => runs(&flows, command).await?,
        ("flow_run", _) => json!(flows.get_run(name, correlationid).await?),
        ("delete_flow", _) => flows.delete(name).await.map(|()| json!({ "deleted": true }))?,
        (other, _) => return Err(format!("there is no command `{other}`").into()),
    })
}

async fn runs(flows: &Flows, command: &Command) -> Result<Value> {
    let mut filter =
        FlowRunFilter { state: command.state, limit: Some(command.count), after: None };
    let mut runs = Vec::new();
    loop {
        let page = flows.runs(&command.name, &filter).await?;
        runs.extend(page.runs);
        filter.after = page.next;
        if filter.after.is_none() {
            return Ok(json!({ "runs": runs }));
        }
    }
}
