//! Holds a node whose data directory is a copy, until an operator has said whether it was moved.
//!
//! The directory stays closed meanwhile, so a moved node then starts as if nothing had happened.
//! The process stays healthy, because nobody can give a command to a container that keeps failing.

use std::{future::ready, path::PathBuf, time::Duration};

use axum::{
    Extension,
    extract::{Request, State},
    http::Method,
};
use handfast_client::wire;
use handfast_node::{Config, StartError, operator::needed_reason};
use handfast_storage::directory::{accept_copy, awaits_operator, state_documents};

use super::ServeError;
use crate::{
    boxed::Shutdown,
    http::{
        Problem,
        auth::{
            Auth, Caller,
            Role::{Operate, Read},
        },
        body::{self, Json},
        codes,
        door::{Access, App, Routes},
        listen::Listener,
        room::Room,
    },
};

const LOOK_EVERY: Duration = Duration::from_millis(200);
const CAUSE: &str = "the node's data directory is a copy, or was moved to another disk";
const CURE: &str = "If the original has not run since, and never will, run `handfast loss resume \
    --moved`. Otherwise see \"A copied directory\" in docs/how-to/recover.md.";

/// Returns when the directory may be opened, or `false` if the node is to stop before that.
pub(super) async fn hold(config: &Config, shutdown: &mut Shutdown) -> Result<bool, ServeError> {
    let awaits = || awaits_operator(&config.data_dir);
    if !awaits().map_err(StartError::from)? {
        return Ok(true);
    }
    let listener = Listener::bind(config).await?;
    let url = format!("{}://{}", listener.scheme(), listener.address());
    tracing::error!("THE NODE IS ON HOLD: {CAUSE}. {CURE}");
    tracing::info!(%url, "it listens only for `handfast loss`");
    let decided = async {
        // The opening that follows reports an error.
        while awaits().unwrap_or(false) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Some(())
    };
    let stopped = listener.serve_until(app(config), shutdown, decided).await;
    Ok(stopped.finish(Duration::from_millis(config.stop_grace_ms), ready(())).await.is_err())
}

fn app(config: &Config) -> App {
    let routes = Routes::default()
        .on(Method::GET, "/healthz", Access::Everybody, async || "ok\n")
        .on(Method::GET, "/readyz", Access::Everybody, async || not_ready())
        .on(Method::GET, "/v1/loss", Read, async || Json(loss()))
        .on(Method::POST, "/v1/loss:resume", Operate, resume);
    let auth = Auth::of(config);
    auth.ended_logins().keep_in(state_documents(&config.data_dir));
    let door = crate::api::door(config, auth, Room::of(config));
    let only_loss = door.with_condition(|path| {
        Box::pin(ready(if path.starts_with("/v1/loss") { Ok(()) } else { Err(not_ready()) }))
    });
    only_loss.guard(routes, config.data_dir.clone())
}

/// Not `on_hold`, so that workers and clients wait as they do for a node that is starting.
fn not_ready() -> Problem {
    Problem::new(&codes::NOT_READY, CAUSE).cure(CURE)
}

fn loss() -> wire::Loss {
    let mut loss = wire::Loss::default();
    loss.on_hold.push("directory".into());
    loss.parts
        .push(wire::LostPart { part: "directory".into(), meaning: format!("{CAUSE}. {CURE}") });
    loss
}

async fn resume(
    State(data_dir): State<PathBuf>,
    Extension(Caller(by)): Extension<Caller>,
    request: Request,
) -> Result<Json<wire::Loss>, Problem> {
    let wire::EndHold { reason, moved, .. } = body::json_or_empty(request).await?;
    if !moved {
        return Err(Problem::new(&codes::ON_HOLD, CAUSE).cure(CURE));
    }
    let reason = needed_reason(reason)?;
    accept_copy(&data_dir).map_err(|why| Problem::new(&codes::NOT_WRITTEN, why.to_string()))?;
    tracing::warn!(reason, %by, "an operator says that the data directory was moved");
    Ok(Json(wire::Loss::default()))
}
