//! The hold of a proxy whose keys were restored. It refuses the keys that it does not know, because
//! their requests may have run in the lost time.

use axum::{
    extract::{Request, State},
    http::Method,
};
use handfast_client::wire;
use handfast_node::{keys::Keys, loss::LOST_KEYS, operator::needed_reason};

use crate::http::{
    Problem,
    auth::Role::{Operate, Read},
    body::{self, Json},
    codes,
    door::Routes,
};

/// Also tells the log if the proxy starts on hold.
pub(super) fn routes(keys: &Keys) -> Routes<Keys> {
    if keys.hold().is_on() {
        tracing::error!(
            "THE PROXY IS ON HOLD after a loss: read `handfast loss status`, then run `handfast \
             loss resume`, both with its admin address as --server"
        );
    }
    Routes::default()
        .on(Method::GET, "/v1/loss", Read, async |State(keys): State<Keys>| Json(loss(&keys)))
        .on(Method::POST, "/v1/loss:resume", Operate, resume)
}

fn loss(keys: &Keys) -> wire::Loss {
    let hold = keys.hold();
    let mut loss = wire::Loss::default();
    loss.on_hold.extend(hold.is_on().then(|| hold.name().into()));
    loss.until_ms = hold.lost_at_ms();
    let part = wire::LostPart { part: hold.name().into(), meaning: LOST_KEYS.into() };
    loss.parts.extend(loss.until_ms.map(|_| part));
    loss
}

async fn resume(State(keys): State<Keys>, request: Request) -> Result<Json<wire::Loss>, Problem> {
    let wire::Because { reason } = body::json_or_empty(request).await?;
    let reason = needed_reason(reason)?;
    let ended = keys.end_hold().await;
    ended.map_err(|why| Problem::new(&codes::NOT_WRITTEN, why.to_string()))?;
    tracing::warn!(reason, "an operator let the proxy resume after a loss");
    Ok(Json(loss(&keys)))
}
