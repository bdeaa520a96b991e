//! A service behind the layer, whose handler works in the transaction of the request.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use axum::{Router, body::Body, middleware::map_response, response::Response, routing::post};
use handfast_client::{barrier::Dialect, idempotency::Idempotency};
use http_body_util::BodyExt as _;
use hyper::{Request, StatusCode};
use tokio::{
    runtime::Runtime,
    sync::{Barrier, Semaphore, mpsc},
    task::JoinHandle,
};
use tower::ServiceExt as _;

use super::*;

/// A service whose handler does that work, and answers with the number of its run.
fn service<DB: Local, F>(
    pool: Pool<DB>,
    work: impl Fn(Tx<DB>, usize) -> F + Clone + Send + Sync + 'static,
) -> Router
where
    F: Future<Output = sqlx::Result<()>> + Send + 'static,
{
    let runs = Arc::new(AtomicUsize::new(0));
    let handler = move |tx: Tx<DB>| {
        let number = runs.fetch_add(1, Relaxed) + 1;
        let work = work(tx, number);
        async move {
            let failed =
                |error: sqlx::Error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
            work.await.map(|()| number.to_string()).map_err(failed)
        }
    };
    Router::new()
        .route("/payments", post(handler))
        .layer(Idempotency::new(pool).caller(["authorization"]).unwrap())
}

async fn paying<DB: Local>(mut tx: Tx<DB>, _: usize) -> sqlx::Result<()> {
    DB::sql(&mut tx, PAY).await
}

/// Sends a payment. The answer is its status and its body.
fn send(service: &Router, key: &str) -> JoinHandle<(u16, String)> {
    let request = Request::post("/payments").header("idempotency-key", key);
    let response = service.clone().oneshot(request.body(Body::from("5")).unwrap());
    tokio::spawn(async move {
        let (head, body) = response.await.unwrap().into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        (head.status.as_u16(), String::from_utf8(body.into()).unwrap())
    })
}

/// At two processes, and more than there are connections. Those that wait leave some for others.
pub async fn many_at_once<DB: Local>(bed: &Bed) {
    let all_are_sent = Arc::new(Semaphore::new(0));
    let mut services = Vec::new();
    for _ in 0..2 {
        let (pool, all_are_sent) = (pool::<DB>(&bed.url).await, all_are_sent.clone());
        let others = pool.clone();
        let work = move |mut tx: Tx<DB>, _| {
            let (others, all_are_sent) = (others.clone(), all_are_sent.clone());
            async move {
                let _ = all_are_sent.acquire().await.unwrap();
                DB::sql(&mut *others.acquire().await?, "SELECT 1").await?;
                DB::sql(&mut tx, PAY).await
            }
        };
        services.push(service(pool, work));
    }
    let requests: Vec<_> = (0..200).map(|number| send(&services[number % 2], "k")).collect();
    all_are_sent.add_permits(1);
    for request in requests {
        assert_eq!(request.await.unwrap(), (200, "1".into()));
    }
    assert_eq!(bed.balance(), 100);
}

/// Two different requests lock each other out. The one that the database chooses fails, and is done
/// when it is sent again.
pub async fn deadlocks<DB: Local>(bed: &Bed) {
    let look = match bed.dialect {
        Dialect::Postgres => "SELECT v FROM account FOR SHARE",
        Dialect::Mysql => "SELECT v FROM account LOCK IN SHARE MODE",
        // Only one request at a time is there at all.
        Dialect::Sqlite => return,
    };
    let both = Arc::new(Barrier::new(2));
    let work = move |mut tx: Tx<DB>, number| {
        let both = both.clone();
        async move {
            DB::sql(&mut tx, look).await?;
            if number <= 2 {
                both.wait().await;
            }
            DB::sql(&mut tx, PAY).await
        }
    };
    let service = service(pool::<DB>(&bed.url).await, work);
    let requests = ["one", "two"].map(|key| (key, send(&service, key)));
    let mut failed = Vec::new();
    for (key, request) in requests {
        if request.await.unwrap().0 != 200 {
            failed.push(key);
        }
    }
    assert_eq!((failed.len(), bed.balance()), (1, 100));
    assert_eq!(send(&service, failed[0]).await.unwrap(), (200, "3".into()));
    assert_eq!(bed.balance(), 200);
}

/// The service dies in the handler, when its work is done; and when that is committed, but not
/// answered.
pub async fn deaths<DB: Local>(bed: &Bed) {
    for (key, is_committed) in [("working", false), ("committed", true)] {
        let before = bed.balance();
        let (reached, mut dies) = mpsc::unbounded_channel();
        let work = {
            let reached = reached.clone();
            move |mut tx: Tx<DB>, _| {
                let reached = reached.clone();
                async move {
                    DB::sql(&mut tx, PAY).await?;
                    if !is_committed {
                        reached.send(()).unwrap();
                        pending::<()>().await;
                    }
                    Ok(())
                }
            }
        };
        let answered = map_response(move |_: Response| {
            reached.send(()).unwrap();
            pending::<Response>()
        });
        // Without this runtime, nothing of the service goes on, and its connections break.
        let (process, url) = (Runtime::new().unwrap(), bed.url.clone());
        process.spawn(async move {
            let service = service(pool::<DB>(&url).await, work).layer(answered);
            send(&service, key).await
        });
        dies.recv().await.unwrap();
        process.shutdown_background();
        let next = service(pool::<DB>(&bed.url).await, paying::<DB>);
        assert_eq!(send(&next, key).await.unwrap(), (200, "1".into()));
        assert_eq!(bed.balance(), before + 100, "{key}");
    }
}
