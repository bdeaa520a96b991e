//! A service with signatures, the barrier, joins and idempotency keys.

use std::{collections::HashMap, convert::Infallible, sync::Arc};

use axum::{
    Extension, Json, Router,
    body::{self, Bytes},
    extract::Path,
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use futures_util::{StreamExt as _, stream};
use handfast_client::{
    Handfast,
    barrier::{self, Accepted, Call, Settled, Verdict},
    idempotency::{Idempotency, Node, Rule},
    join::{Callee, JoinLayer},
    signature::{Signed, Verifier},
    wire::{IfUnknown, RawJson},
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{net::TcpListener, runtime::Handle};

use crate::{
    Failure, Result,
    actions::{Report, run_unreported},
    blocks::{self, Tx},
    command::Command,
    database::{Pool, Pools, either, execute},
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Body {
    sql: Vec<String>,
    swallow: bool,
    refuse: bool,
    fail: bool,
    output: RawJson,
}

/// The options of the layer for idempotency keys.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct KeyOptions {
    caller: Vec<String>,
    user: Option<String>,
    if_unknown: Option<IfUnknown>,
}

impl KeyOptions {
    fn layer(&self, hf: Handfast) -> Result<Idempotency<Node>> {
        let mut layer = Idempotency::new(Node::new(hf, "conformance")).caller(&self.caller)?;
        if let Some(name) = self.user.clone() {
            layer = layer.user(move |head| Some(head.headers.get(&name)?.to_str().ok()?.into()));
        }
        if let Some(if_unknown) = self.if_unknown {
            let (route, caller) = ("POST /keyed".into(), self.caller.clone());
            layer = layer.rule(Rule { route, caller, if_unknown, ..Rule::default() })?;
        }
        layer.check()?;
        Ok(layer)
    }
}

/// The accepted calls with their bodies, by gid.
type Jobs = Arc<Mutex<HashMap<String, (Call, Bytes)>>>;

pub async fn serve(hf: Handfast, pools: &Pools, command: &Command) -> Result<Value> {
    let pool = pools.with(&command.database, barrier::schema).await?;
    let shared = KeyOptions { caller: vec!["nobody".into()], ..KeyOptions::default() };
    let keys = command.keys.as_ref().unwrap_or(&shared).layer(hf.clone())?;
    let routes = Router::new()
        .route("/do", post(step))
        .route("/undo", post(step))
        .route("/ask", get(ask))
        .route("/later", post(accept))
        .route("/jobs/{gid}", post(job))
        .route("/joined", post(joined).layer(JoinLayer::new(hf.clone())))
        .route("/keyed", post(keyed).layer(keys))
        .layer(Extension(hf))
        .layer(Extension(pool))
        .layer(Extension(pools.clone()))
        .layer(Extension(Jobs::default()))
        .with_state(Verifier::new(command.secret.as_str()));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(json!({ "port": port }))
}

async fn step(
    Extension(pool): Extension<Pool>,
    call: Call,
    Signed(body): Signed,
) -> Result<Settled, Failed> {
    let body: Body = serde_json::from_slice(&body)?;
    let answer = serde_json::to_vec(&body.output)?;
    let verdict = if body.refuse { Verdict::Refused(answer) } else { Verdict::Done(answer) };
    either!(pool, pool => {
        let mut tx = pool.begin().await?;
        // The barrier's query takes the snapshot, so a table's lock must come before it.
        let lock = body.sql.first().filter(|sql| sql.starts_with("LOCK")).cloned();
        execute!(tx, Vec::from_iter(lock));
        let settled = barrier::run(&call, &mut tx, async |db| -> Result<Verdict, Failed> {
            execute!(db, body.sql, body.swallow);
            if body.fail {
                return Err(Failed("the scenario has asked for a failure".into()));
            }
            Ok(verdict)
        });
        let settled = settled.await?;
        tx.commit().await?;
        Ok(settled)
    })
}

async fn accept(
    Extension(pool): Extension<Pool>,
    Extension(jobs): Extension<Jobs>,
    call: Call,
    Signed(body): Signed,
) -> Result<Accepted, Failed> {
    let job = (call.clone(), body);
    either!(pool, pool => {
        let mut tx = pool.begin().await?;
        let accepted = barrier::accept(&call, &mut tx, async |_| -> Result<(), Failed> {
            jobs.lock().insert(job.0.gid().into(), job);
            Ok(())
        });
        let accepted = accepted.await?;
        tx.commit().await?;
        Ok(accepted)
    })
}

async fn job(
    pool: Extension<Pool>,
    Extension(jobs): Extension<Jobs>,
    Extension(hf): Extension<Handfast>,
    Path(gid): Path<String>,
) -> Result<StatusCode, Failed> {
    let Some((call, body)) = jobs.lock().get(&gid).cloned() else {
        return Ok(StatusCode::NOT_FOUND);
    };
    let settled = step(pool, call.clone(), Signed(body)).await?;
    hf.reply_to(&call, &settled).await?;
    Ok(StatusCode::OK)
}

async fn ask(Extension(pool): Extension<Pool>, call: Call, _: Signed) -> Result<Settled, Failed> {
    either!(pool, pool => {
        let mut tx = pool.begin().await?;
        let settled = barrier::ask(&call, &mut tx).await?;
        tx.commit().await?;
        Ok(settled)
    })
}

async fn joined(
    tx: Callee,
    Extension(hf): Extension<Handfast>,
    Extension(pools): Extension<Pools>,
    headers: HeaderMap,
    Json(mut command): Json<Command>,
) -> Result<Response, Failed> {
    let (streamed, late_tx) = (std::mem::take(&mut command.streamed), tx.clone());
    // The client knows only the handler's own task as the block.
    let mut report = Report::default();
    for start in Vec::from_iter(command.actions.extract_if(.., |action| action.is_start())) {
        start.start(&hf, &mut report).await;
    }
    // The future of the other actions cannot be sent to another thread.
    let run = move || {
        Handle::current().block_on(blocks::joined(&tx, (&hf, &pools), (&headers, &command), report))
    };
    let (status, body) = tokio::task::spawn_blocking(run).await?.map_err(Failed)?;
    if streamed.is_empty() {
        return Ok((status, Json(body)).into_response());
    }
    let rest = async move {
        run_unreported(&streamed, Tx::Callee(&late_tx)).await;
        body.to_string()
    };
    let chunks = stream::iter([" ".to_owned()]).chain(stream::once(rest));
    Ok((status, body::Body::from_stream(chunks.map(Ok::<_, Infallible>))).into_response())
}

async fn keyed(
    Extension(pool): Extension<Pool>,
    Json(body): Json<Body>,
) -> Result<(StatusCode, Json<Value>), Failed> {
    either!(pool, pool => {
        let mut tx = pool.begin().await?;
        execute!(tx, body.sql);
        tx.commit().await?;
    });
    Ok((StatusCode::CREATED, Json(json!({ "nonce": uuid::Uuid::now_v7().to_string() }))))
}

/// Any error: answered with 500, so that the call is repeated.
struct Failed(Failure);

impl<E: std::error::Error + Send + Sync + 'static> From<E> for Failed {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Failed {
    fn into_response(self) -> Response {
        (StatusCode::INTERNAL_SERVER_ERROR, self.0.to_string()).into_response()
    }
}
