//! The failures that the patterns do not cover.

use super::shop::{Printer, Shop, has_redis};

/// What comes after the insert is not done if the service dies there: the next request finds the
/// row, and takes everything for done.
#[tokio::test]
async fn after_a_unique_insert_nobody_goes_on() {
    let printer = Printer::new().await;
    let mut shop = Shop::open("unique", Some(&printer)).await;
    let first = shop.pay("k", 5);
    let jammed = printer.next().await;
    assert_eq!(jammed.text, "payment 1: 5");
    shop.crash().await;
    drop(jammed);
    assert!(first.await.unwrap().is_err());
    // This would wait for the printer if it printed anything.
    assert_eq!(shop.pay("k", 5).await.unwrap().unwrap().status, 200);
    assert_eq!(shop.count("SELECT count(*) FROM payment"), 1);
}

/// What is done outside of the database is not rolled back with the transaction.
#[tokio::test]
async fn a_transaction_does_not_take_back_what_is_printed() {
    let printer = Printer::new().await;
    let mut shop = Shop::open("transaction", Some(&printer)).await;
    let first = shop.pay("k", 5);
    let one = printer.next().await;
    shop.crash().await;
    assert!(first.await.unwrap().is_err());
    assert_eq!(shop.count("SELECT count(*) FROM payment"), 0);
    let second = shop.pay("k", 5);
    let two = printer.next().await;
    assert_eq!(one.text, two.text, "the same receipt is printed twice");
    drop(two);
    assert_eq!(second.await.unwrap().unwrap().status, 200);
    assert_eq!(shop.count("SELECT count(*) FROM payment"), 1);
}

/// The books are in one system and the keys in another. Who dies between them has paid, and nobody
/// knows.
#[tokio::test]
async fn a_lease_does_not_tell_whether_the_payment_was_made() {
    if !has_redis() {
        return;
    }
    let printer = Printer::new().await;
    let mut shop = Shop::open("lease", Some(&printer)).await;
    let key = format!("lease-{}", std::process::id());
    let first = shop.pay(&key, 5);
    let _sheet = printer.next().await;
    shop.crash().await;
    assert!(first.await.unwrap().is_err());
    // It waits for the end of the lease.
    let second = shop.pay(&key, 5).await.unwrap().unwrap();
    assert_eq!((second.status, &second.body["code"]), (500, &"key_unknown".into()));
    assert_eq!(shop.count("SELECT count(*) FROM payment"), 1);
}

/// Two requests with different keys both see enough credit, and both append their event.
#[tokio::test]
async fn unique_events_do_not_keep_the_account_from_being_overdrawn() {
    let printer = Printer::new().await;
    let shop = Shop::open("events", Some(&printer)).await;
    let payments = [shop.pay("one", 600), shop.pay("two", 600)];
    drop((printer.next().await, printer.next().await));
    for payment in payments {
        assert_eq!(payment.await.unwrap().unwrap().status, 200);
    }
    assert_eq!(shop.count("SELECT sum(amount) FROM event"), 1_200, "more than the credit");
    // One after the other, the second is refused.
    assert_eq!(shop.pay("three", 1).await.unwrap().unwrap().status, 402);
}
