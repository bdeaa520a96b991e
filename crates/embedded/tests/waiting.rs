//! Runs that wait, on a node whose clock the test moves.

use std::{sync::Arc, time::Duration};

use handfast_client::{
    Handfast, Outcome,
    wire::{ListFilter, ReceiptStatus},
};
use handfast_embedded::Settings;
use serde_json::json;

use crate::{service::Service, until};

const DAY: Duration = Duration::from_secs(86_400);

async fn node() -> (Handfast, Arc<Service>) {
    let service = Arc::new(Service::default());
    let settings = Settings::in_memory().test_clock().participant("shop", service.clone());
    (handfast_embedded::open(settings).await.unwrap(), service)
}

async fn start(hf: &Handfast) {
    let order = hf.transaction("g").step("book", "shop", "POST /book").undo("POST /undo");
    let order = order.wait("paid").signal("payment").within(365 * DAY);
    let order = order.step("check", "shop", "POST /check").only_if("paid.amount > 100");
    let order = order.deliver("survey", "shop", "POST /survey").delay(7 * DAY);
    assert!(matches!(order.start().await.unwrap(), Outcome::Unknown(run) if run.is_running()));
    let waiting = ListFilter { waiting: Some(true), ..ListFilter::default() };
    until(async || hf.list(&waiting).await.unwrap().transactions.len() == 1).await;
}

#[tokio::test]
async fn a_signal_lets_the_run_commit_and_its_delivery_can_be_cancelled() {
    let (hf, service) = node().await;
    start(&hf).await;
    let paid = json!({ "amount": 5 });
    assert_eq!(hf.signal("g", "payment", &paid).await.unwrap().status, ReceiptStatus::Taken);
    let outcome = hf.wait("g", Duration::from_secs(60)).await.unwrap();
    assert!(outcome.is_committed(), "{outcome:?}");
    assert_eq!(outcome.output::<serde_json::Value>("paid").unwrap(), paid);
    assert_eq!(hf.cancel("g", "survey").await.unwrap().status, ReceiptStatus::Taken);
    hf.advance_clock(8 * DAY).await.unwrap();
    assert_eq!(*service.calls.lock(), ["/book"]);
}

#[tokio::test]
async fn after_a_year_without_the_signal_the_step_is_undone() {
    let (hf, service) = node().await;
    start(&hf).await;
    hf.advance_clock(365 * DAY).await.unwrap();
    let outcome = hf.wait("g", Duration::from_secs(60)).await.unwrap();
    assert!(matches!(&outcome, Outcome::Aborted(why) if why.code == "wait_timeout"), "{outcome:?}");
    assert!(hf.signal("g", "payment", &()).await.unwrap_err().is_too_late());
    until(async || *service.calls.lock() == ["/book", "/undo"]).await;
}

#[tokio::test]
async fn a_wait_in_an_open_transaction_returns_the_data_of_its_signal() {
    let (hf, _) = node().await;
    let open = hf.transaction("g").open().await.unwrap();
    assert!(open.step("a", "shop", "POST /a").only_if("false").await.unwrap().is_null());
    let signal = async {
        until(async || !hf.get("g").await.unwrap().waiting.is_empty()).await;
        hf.signal("g", "go", &7).await.unwrap()
    };
    assert_eq!(tokio::join!(open.wait("w").signal("go").into_future(), signal).0.unwrap(), 7);
}
