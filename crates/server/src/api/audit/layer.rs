//! Writes the entry of a command before its handler runs, and the result afterwards.

use std::{future::ready, mem, sync::Arc};

use axum::{
    body::{Body, Bytes, HttpBody as _},
    extract::{Request, State},
    http::{StatusCode, request::Parts},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse as _, Response},
};
use futures_util::{StreamExt as _, stream};
use handfast_client::wire::{AuditEntry, AuditResult};
use handfast_node::{
    Node,
    audit::{Ending, Trail},
};
use handfast_runtime::stop_point;
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;

use super::command::{Command, has_commands};
use crate::{
    api::Part,
    http::{
        Problem,
        auth::{Caller, Role},
        body,
        door::{Door, REQUEST_ID, RequestId, RequestPermit, Routes, Way},
    },
};

/// A command whose result is not written yet. Its handler gets it as an extension.
#[derive(Clone)]
pub(crate) struct Pending {
    audit: Trail,
    state: Arc<Mutex<Option<Begun>>>,
}

enum Begun {
    Written(u64),
    /// It is tried again with the result, since the command may have made room.
    Unwritten(Box<AuditEntry>),
}

/// What the trail keeps of an answer.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    code: Option<String>,
    taken: Vec<String>,
}

/// Puts the trail in front of every handler that takes commands. It is behind the door, so that a
/// request that waited for a new owner passes it again there.
pub(crate) fn recorded<S: Clone + Send + Sync + 'static>(
    routes: Routes<S>,
    part: &Part,
) -> Routes<S> {
    routes.wrapped(|way, handler| match has_commands(&way) {
        true => handler.route_layer(from_fn_with_state((part.clone(), way), record)),
        false => handler,
    })
}

/// Lets a door list the commands that it refuses to a known token.
pub(crate) fn witnessed(door: Door, node: &Node) -> Door {
    let audit = node.audit().clone();
    door.with_witness(move |way, request, refused| {
        let (audit, entry) = (audit.clone(), denied(way, request, refused));
        Box::pin(async move {
            if let Some(entry) = entry
                && let Err(error) = audit.deny(entry).await
            {
                tracing::warn!(%error, "a refused command is not in the audit trail");
            }
        })
    })
}

fn denied(way: &Way, request: &Parts, refused: &Problem) -> Option<AuditEntry> {
    let Caller(by) = request.extensions.get().cloned()?;
    let mut command = Command::of(way, request, Role::Read)?;
    // It is refused with any reason.
    let _ = command.read_reason(&request.headers);
    let (result, code) = (AuditResult::Refused, Some(refused.wire().code.clone()));
    Some(AuditEntry { by, request_id: request_id(request), result, code, ..command.entry })
}

async fn record(State((part, way)): State<(Part, Way)>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let role = parts.extensions.get().copied().unwrap_or(Role::Operate);
    match Command::of(&way, &parts, role) {
        // In a box, because few requests come here.
        Some(command) => Box::pin(run(part.trail(), command, parts, body, next)).await,
        None => next.run(Request::from_parts(parts, body)).await,
    }
}

async fn run(
    audit: Trail,
    mut command: Command,
    mut parts: Parts,
    mut body: Body,
    next: Next,
) -> Response {
    command.entry.by = parts.extensions.get().map(|Caller(by)| by.clone()).unwrap_or_default();
    command.entry.request_id = request_id(&parts);
    let read = read(&mut command, &parts, &mut body).await;
    if read.is_ok() && command.is_dry() {
        return next.run(Request::from_parts(parts, body)).await;
    }
    let begun = match audit.append(command.entry.clone()).await {
        Ok(id) => Begun::Written(id),
        Err(error) if command.is_vital => {
            let AuditEntry { by, command: name, target, reason, .. } = &command.entry;
            let what = "a command goes on without its entry in the audit trail";
            tracing::warn!(%error, by, command = name, on = target, reason, "{what}");
            Begun::Unwritten(Box::new(command.entry))
        }
        Err(error) => return error.into_response(),
    };
    let pending = Pending { audit, state: Arc::new(Mutex::new(Some(begun))) };
    parts.extensions.insert(pending.clone());
    stop_point::reach("before_command");
    let response = match read {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(unread) => unread.into_response(),
    };
    stop_point::reach("after_command");
    pending.answered(response).await
}

/// Reads reason and arguments. The handler then finds the body in the request's place.
async fn read(command: &mut Command, parts: &Parts, body: &mut Body) -> Result<(), Problem> {
    command.read_reason(&parts.headers)?;
    let place = parts.extensions.get::<RequestPermit>().expect("the door has set it");
    place.keep_body(place.take_body().unwrap_or_else(|| mem::take(body)));
    let read = body::json_or_empty::<Value>(Request::from_parts(parts.clone(), Body::empty()));
    match (read.await, place.take_body()) {
        (Err(not_received), None) => Err(not_received),
        (read, kept) => {
            // The handler says better what is wrong with the content.
            command.read_body(&read.unwrap_or_default());
            place.keep_body(kept.unwrap_or_default());
            Ok(())
        }
    }
}

/// A request that waited for a new owner has its id in the header.
fn request_id(request: &Parts) -> String {
    let given = request.extensions.get().map(|RequestId(id)| &**id);
    given.or_else(|| request.headers.get(REQUEST_ID)?.to_str().ok()).unwrap_or_default().into()
}

impl Pending {
    /// Writes now that the command was accepted, because it will close the storage.
    pub(crate) async fn accept(&self) {
        self.finish(Ending { result: AuditResult::Accepted, ..Ending::default() }).await;
    }

    /// Writes the result, unless there is one.
    async fn finish(&self, ending: Ending) {
        let begun = self.state.lock().take();
        let written = match begun {
            Some(Begun::Written(id)) => self.audit.finish(id, ending).await,
            Some(Begun::Unwritten(entry)) => self.audit.append(ending.of(*entry)).await.map(drop),
            None => Ok(()),
        };
        if let Err(error) = written {
            tracing::warn!(%error, "the result of a command is not in the audit trail");
        }
    }

    async fn answered(self, response: Response) -> Response {
        let (parts, body) = response.into_parts();
        let result = result(parts.status);
        if body.size_hint().exact().is_none() {
            // A backup is done with its last byte. A body that fails is not read any further.
            let end = stream::once(async move {
                self.finish(Ending { result, ..Ending::default() }).await;
            });
            let end = end.filter_map(|()| ready(None::<Result<Bytes, axum::Error>>));
            let body = Body::from_stream(body.into_data_stream().chain(end));
            return Response::from_parts(parts, body);
        }
        let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let Answer { code, taken } = serde_json::from_slice(&body).unwrap_or_default();
        let code = code.filter(|_| !parts.status.is_success());
        self.finish(Ending { result, code, taken }).await;
        Response::from_parts(parts, body.into())
    }
}

/// What a status means in this API.
fn result(status: StatusCode) -> AuditResult {
    match status.as_u16() {
        202 => AuditResult::Accepted,
        200..300 => AuditResult::Done,
        400..500 | 503 => AuditResult::Refused,
        _ => AuditResult::Unknown,
    }
}
