//! The layer without axum.

use std::error::Error;

use bytes::Bytes;
use handfast_client::idempotency::{Idempotency, Memory, RequestBody};
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response};
use tower::{Layer as _, ServiceExt as _};

use super::kit::Count;

type BoxError = Box<dyn Error + Send + Sync>;

/// Its errors are its own.
#[tokio::test]
async fn any_tower_service_can_have_keys() {
    let count = Count::default();
    let counted = count.clone();
    let service = tower::service_fn(move |request: Request<RequestBody<Full<Bytes>>>| {
        let number = counted.add();
        async move {
            let body = request.into_body().collect().await?.to_bytes();
            match &*body {
                b"bad" => Err(BoxError::from("it broke")),
                _ => Ok(Response::new(Full::new(Bytes::from(number.to_string())))),
            }
        }
    });
    let service = Idempotency::new(Memory::new()).caller(["nobody"]).unwrap().layer(service);
    let send = async |key: &str, body: &'static str| {
        let request = Request::post("/").header("idempotency-key", key);
        let request = request.body(Full::new(Bytes::from(body))).unwrap();
        service.clone().oneshot(request).await
    };
    for _ in 0..2 {
        let body = send("a", "good").await.unwrap().into_body();
        assert_eq!(body.collect().await.unwrap().to_bytes(), "1");
    }
    assert_eq!(send("b", "bad").await.unwrap_err().to_string(), "it broke");
    assert_eq!(send("b", "bad").await.unwrap().status(), 500);
    assert_eq!(count.get(), 2);
}
