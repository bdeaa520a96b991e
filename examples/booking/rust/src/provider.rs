//! The client of the card provider.

use axum::http::{Request, StatusCode, header::CONTENT_TYPE};
use http_body_util::BodyExt as _;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde_json::{Value, json};

use crate::Error;

#[derive(Clone)]
pub struct CardProvider {
    url: String,
    http: Client<HttpConnector, String>,
}

impl CardProvider {
    pub fn new(url: String) -> Self {
        Self { url, http: Client::builder(TokioExecutor::new()).build_http() }
    }

    /// Returns the charge's id, or `None` if the card is declined.
    pub async fn charge(&self, key: &str, card: &str, price: i32) -> Result<Option<String>, Error> {
        match self.post("/charges", key, json!({ "card": card, "amount": price })).await? {
            (StatusCode::CREATED, body) => Ok(Some(body["id"].as_str().ok_or("no id")?.into())),
            (StatusCode::PAYMENT_REQUIRED, _) => Ok(None),
            (status, _) => Err(format!("the provider has answered a charge with {status}").into()),
        }
    }

    pub async fn refund(&self, key: &str) -> Result<(), Error> {
        self.post_refund(key, json!({ "key": key })).await
    }

    pub async fn refund_transfer(&self, key: &str, charge: &str) -> Result<(), Error> {
        self.post_refund(key, json!({ "charge": charge })).await
    }

    async fn post_refund(&self, key: &str, body: Value) -> Result<(), Error> {
        match self.post("/refunds", key, body).await? {
            (StatusCode::OK, _) => Ok(()),
            (status, _) => Err(format!("the provider has answered a refund with {status}").into()),
        }
    }

    async fn post(&self, path: &str, key: &str, body: Value) -> Result<(StatusCode, Value), Error> {
        let request = Request::post(format!("{}{path}", self.url))
            .header(CONTENT_TYPE, "application/json")
            .header("idempotency-key", key)
            .body(body.to_string())?;
        let (head, body) = self.http.request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        Ok((head.status, serde_json::from_slice(&body).unwrap_or_default()))
    }
}
