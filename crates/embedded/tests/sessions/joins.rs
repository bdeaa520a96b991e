//! One transaction through two services, with axum and hyper.

use axum::{
    Router,
    extract::State,
    http::{Request, StatusCode},
    routing::post,
};
use handfast_client::{
    Handfast, Open, Outcome,
    join::{Callee, JoinLayer},
};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use sqlx::{MySqlPool, PgPool, query};
use tokio::net::TcpListener;

use super::{ADD, Bank, Failure, assert_on_page, sendable};

type Http = Client<HttpConnector, String>;

async fn serve(routes: Router) -> (Http, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/debit", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, routes).into_future());
    (Client::builder(TokioExecutor::new()).build_http(), url)
}

#[tokio::test]
async fn the_services_on_the_page_commit_together() {
    assert_on_page(include_str!("joins.rs"));
    let Some(bank) = Bank::open("joins").await else { return };
    let (http, url) = serve(routes(bank.hf.clone(), bank.ledger.clone())).await;
    for (gid, commits) in [("paid", true), ("too-dear", false)] {
        let block = async |tx: &Open| order(tx, &bank.shop, &http, &url).await;
        let ran = sendable(bank.transaction(gid).run_with(block)).await.unwrap();
        assert_eq!((ran.outcome.is_committed(), ran.outcome.is_aborted()), (commits, !commits));
    }
    bank.close_with((40, 160)).await;
}

#[tokio::test]
async fn a_handler_that_does_not_prepare_fails_and_aborts() {
    let Some(bank) = Bank::open("forgot").await else { return };
    let ledger = bank.ledger.clone();
    let forgets = async move |tx: Callee| {
        query(ADD).execute(&mut *tx.join("pay", "ledger", &ledger).await.unwrap()).await.unwrap();
    };
    let layer = JoinLayer::new(bank.hf.clone());
    let (http, url) = serve(Router::new().route("/debit", post(forgets)).layer(layer)).await;
    let ran = bank.transaction("t").run_with(async |tx| {
        let error = order(tx, &bank.shop, &http, &url).await.unwrap_err();
        assert!(error.to_string().contains("500"), "{error}");
        bank.hf.outcome("t").await.map_err(Failure::from)
    });
    assert!(matches!(ran.await.unwrap().returned, Some(Ok(Outcome::Aborted(_)))));
    bank.close_with((100, 100)).await;
}

// On the page:
async fn order(tx: &Open, shop: &MySqlPool, http: &Http, url: &str) -> Result<(), Failure> {
    let mut db = tx.join("book", "shop", shop).await?;
    query("UPDATE account SET v = v + 60 WHERE id = 7").execute(&mut *db).await?;

    let mut request = Request::post(url).body(String::new())?;
    let headers = tx.headers_for(request.method())?;
    request.headers_mut().extend(headers);
    let response = http.request(request).await?;
    tx.joined(response.status(), response.headers())?;
    if !response.status().is_success() {
        return Err(format!("the ledger says {}", response.status()).into());
    }
    Ok(db.prepare().await?)
}

// On the page:
fn routes(hf: Handfast, ledger: PgPool) -> Router {
    Router::new().route("/debit", post(debit)).layer(JoinLayer::new(hf)).with_state(ledger)
}

async fn debit(tx: Callee, State(ledger): State<PgPool>) -> StatusCode {
    let work = async {
        let mut db = tx.join("pay", "ledger", &ledger).await?;
        let take = query("UPDATE account SET v = v - 60 WHERE id = 7 AND v >= 60");
        if take.execute(&mut *db).await?.rows_affected() == 0 {
            return Ok(StatusCode::PAYMENT_REQUIRED);
        }
        db.prepare().await?;
        Ok(StatusCode::OK)
    };
    work.await.unwrap_or_else(|error: Failure| {
        tx.note_error(&*error);
        StatusCode::INTERNAL_SERVER_ERROR
    })
}
