//! A service with fences, alone and in the barrier.

use axum::{Router, body::Body, extract::State, response::IntoResponse, routing::post};
use handfast_client::{
    barrier::{self, Call, CallKind, Settled, Verdict},
    fence::{self, Fence},
    signature::SignatureLayer,
};
use hyper::Request;
use serde_json::Value;
use sqlx::PgPool;
use tower::ServiceExt;

use super::{beds, header::parts};
use crate::barrier::session::Result;

/// That it compiles says that the futures can be sent.
#[test]
fn an_older_token_is_refused_and_a_repeated_call_is_not() {
    let Some(bed) = beds::sqlx_postgres("fenced service") else { return };
    bed.sql(fence::schema(bed.dialect));
    let url = std::env::var("HANDFAST_TEST_POSTGRES").unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let options: sqlx::postgres::PgConnectOptions =
            url.split(',').next().unwrap().parse().unwrap();
        let options = options.options([("search_path", bed.name())]);
        let pool = PgPool::connect_with(options).await.unwrap();
        let service = Router::new()
            .route("/branch", post(branch))
            .route("/alone", post(alone))
            .layer(SignatureLayer::unsigned())
            .with_state(pool);
        for (branch, kind, token, status) in [
            ("old", "do", Some(7), 200),
            ("new", "do", Some(8), 200),
            // It is done, and the recorded answer says so, whoever holds the lock now.
            ("old", "do", Some(7), 200),
            ("late", "do", Some(7), 409),
            // The refusal is final.
            ("late", "do", Some(9), 409),
            // An undo has no fence.
            ("old", "undo", None, 200),
        ] {
            let (got, answer, body) = call(&service, "/branch", branch, kind, token).await;
            assert_eq!(got, status, "{kind} {branch}: {body}");
            if status == 409 {
                assert_eq!(answer, "refused");
                let body: Value = serde_json::from_str(&body).unwrap();
                assert_eq!(body["code"], "fenced_off");
            }
        }
        for (token, status, code) in [(9, 200, ""), (8, 409, "fenced_off")] {
            let (got, answer, body) = call(&service, "/alone", "b", "do", Some(token)).await;
            assert_eq!((got, answer.is_empty()), (status, code.is_empty()), "{body}");
            assert!(body.contains(code), "{body}");
        }
    });
    assert_eq!(bed.balance(), 2);
}

async fn call(
    service: &Router,
    path: &str,
    branch: &str,
    kind: &str,
    token: Option<u64>,
) -> (u16, String, String) {
    let mut request = Request::post(path)
        .header("handfast-transaction", "g")
        .header("handfast-branch", branch)
        .header("handfast-call", kind)
        .header("handfast-attempt", "1")
        .header("idempotency-key", "k");
    if let Some(token) = token {
        request = request.header(Fence::HEADER, Fence::new("account", token).header());
    }
    let request = request.body(Body::empty()).unwrap();
    let answered = tokio::spawn(service.clone().oneshot(request)).await.unwrap();
    parts(answered.unwrap()).await
}

async fn branch(
    State(pool): State<PgPool>,
    call: Call,
    fence: Option<Fence>,
) -> std::result::Result<Settled, String> {
    let change = async || -> Result<Settled> {
        let by = if call.kind() == CallKind::Do { 1_i64 } else { -1 };
        let mut tx = pool.begin().await?;
        let settled = barrier::run(&call, &mut tx, async |db| -> Result<Verdict> {
            if let Some(fence) = &fence {
                match fence::guard(fence, &mut *db).await {
                    Err(fence::Error::FencedOff(old)) => return Ok(old.into()),
                    other => other?,
                }
            }
            sqlx::query("UPDATE account SET v = v + $1").bind(by).execute(&mut *db).await?;
            Ok(Verdict::Done(Vec::new()))
        });
        let settled = settled.await?;
        tx.commit().await?;
        Ok(settled)
    };
    change().await.map_err(|error| error.to_string())
}

async fn alone(State(pool): State<PgPool>, fence: Fence) -> impl IntoResponse {
    let mut tx = pool.begin().await.unwrap();
    match fence::guard(&fence, &mut *tx).await {
        Err(fence::Error::FencedOff(old)) => return Err(old),
        other => other.unwrap(),
    }
    sqlx::query("UPDATE account SET v = v + 1").execute(&mut *tx).await.unwrap();
    tx.commit().await.unwrap();
    Ok(())
}
