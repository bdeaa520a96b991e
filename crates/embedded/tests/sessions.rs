//! Session branches through the client's drivers, on real databases.

mod bank;
mod blocks;
mod cuts;
mod joins;
mod leases;
mod retries;

use std::{future::pending, time::Duration};

use handfast_client::{Error, Handfast, Open, Outcome, Ran, session};
use sqlx::{MySqlPool, PgPool, query, query_scalar};
use tokio::sync::oneshot;

use self::bank::Bank;

type Failure = Box<dyn std::error::Error + Send + Sync>;

const ADD: &str = "UPDATE account SET v = v + 1 WHERE id = 7";

#[tokio::test]
async fn the_transfer_on_the_page_happens_once() {
    assert_on_page(include_str!("sessions.rs"));
    let Some(bank) = Bank::open("page").await else { return };
    for returned in [Some(90), None] {
        let (hf, ledger, shop) = (bank.hf.clone(), bank.ledger.clone(), bank.shop.clone());
        // In a task, as in the handler of a web server.
        let ran = tokio::spawn(async move { transfer(&hf, &ledger, &shop).await });
        let ran = ran.await.unwrap().unwrap();
        assert!(ran.outcome.is_committed(), "{ran:?}");
        assert_eq!(ran.returned.map(Result::unwrap), returned);
    }
    bank.close_with((90, 110)).await;
}

#[tokio::test]
async fn an_error_after_the_prepares_aborts_for_good() {
    let Some(bank) = Bank::open("error").await else { return };
    for runs in [true, false] {
        let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
            add_to_both(tx, &bank).await?;
            Err("no".into())
        });
        let Ran { outcome, returned, .. } = ran.await.unwrap();
        assert!(outcome.is_aborted(), "{outcome:?}");
        assert_eq!(returned.map(|no| no.unwrap_err().to_string()), runs.then(|| "no".into()));
    }
    bank.close_with((100, 100)).await;
}

#[tokio::test]
async fn a_run_beside_the_first_does_no_work() {
    let Some(bank) = Bank::open("beside").await else { return };
    let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
        add_to_both(tx, &bank).await?;
        let second = bank.hf.with_timeout(Duration::ZERO).transaction("t");
        let second = second.run_with(async |tx| add_to_both(tx, &bank).await).await?;
        assert!(matches!(second, Ran { outcome: Outcome::Unknown(_), returned: None, .. }));
        Ok(())
    });
    assert!(ran.await.unwrap().outcome.is_committed());
    bank.close_with((101, 101)).await;
}

#[tokio::test]
async fn a_branch_that_is_dropped_aborts_the_transaction() {
    let Some(bank) = Bank::open("guard").await else { return };
    let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
        query(ADD).execute(&mut *tx.join("a", "ledger", &bank.ledger).await?).await?;
        query(ADD).execute(&mut *tx.join("b", "shop", &bank.shop).await?).await?;
        Ok(())
    });
    let ran = ran.await.unwrap();
    assert!(matches!(&ran.outcome, Outcome::Aborted(no) if no.code == "not_prepared"), "{ran:?}");
    ran.returned.unwrap().unwrap();
    bank.close_with((100, 100)).await;
}

#[tokio::test]
async fn a_run_that_is_dropped_frees_its_rows_and_connections() {
    let Some(bank) = Bank::open("dropped").await else { return };
    for gid in ["working", "prepared"] {
        let (arrive, arrived) = oneshot::channel();
        let run = bank.transaction(gid).run_with(async |tx| -> Result<(), Failure> {
            let mut ledger = tx.join("a", "ledger", &bank.ledger).await?;
            let mut shop = tx.join("b", "shop", &bank.shop).await?;
            query(ADD).execute(&mut *ledger).await?;
            query(ADD).execute(&mut *shop).await?;
            if gid == "prepared" {
                ledger.prepare().await?;
                shop.prepare().await?;
            }
            arrive.send(()).unwrap();
            pending().await
        });
        tokio::select! {
            ran = run => panic!("{ran:?}"),
            Ok(()) = arrived => {}
        }
        assert!(bank.hf.wait(gid, Duration::from_secs(60)).await.unwrap().is_aborted());
    }
    bank.close_with((100, 100)).await;
}

#[tokio::test]
#[allow(deprecated, reason = "released programs use `begin`")]
async fn savepoints_work_and_postgres_keeps_its_connection() {
    let Some(bank) = Bank::open("nested").await else { return };
    let connection = || query_scalar::<_, i32>("SELECT pg_backend_pid()").fetch_one(&bank.ledger);
    let before = connection().await.unwrap();
    let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
        let mut ledger = tx.join("a", "ledger", &bank.ledger).await?;
        let mut shop = tx.join("b", "shop", &bank.shop).await?;
        for keeps in [true, false] {
            let (mut a, mut b) = (ledger.begin().await?, shop.begin().await?);
            query(ADD).execute(&mut *a).await?;
            query(ADD).execute(&mut *b).await?;
            if keeps {
                a.commit().await?;
                b.commit().await?;
            }
        }
        ledger.prepare().await?;
        Ok(shop.prepare().await?)
    });
    let ran = ran.await.unwrap();
    assert!(ran.outcome.is_committed(), "{ran:?}");
    assert_eq!(connection().await.unwrap(), before);
    bank.close_with((101, 101)).await;
}

#[tokio::test]
async fn a_client_of_tokio_postgres_joins_again_after_any_end() {
    let Some(bank) = Bank::open("tokio").await else { return };
    let connected = tokio_postgres::connect(&bank.ledger_url, tokio_postgres::NoTls).await;
    let (mut client, connection) = connected.unwrap();
    tokio::spawn(connection);
    for gid in ["good-1", "dropped", "swallowed", "good-2"] {
        let ran = bank.transaction(gid).run_with(async |tx| -> Result<(), Failure> {
            let db = tx.join("a", "ledger", &mut client).await?;
            db.execute(ADD, &[]).await?;
            match gid {
                "dropped" => return Ok(()),
                "swallowed" => drop(db.execute("SELECT 1 / 0", &[]).await.unwrap_err()),
                _ => {}
            }
            Ok(db.prepare().await?)
        });
        let ran = sendable(ran).await.unwrap();
        let is_good = gid.starts_with("good");
        let ended = (ran.outcome.is_committed(), ran.outcome.is_aborted());
        assert_eq!(ended, (is_good, !is_good), "{gid}: {ran:?}");
    }
    bank.close_with((102, 100)).await;
}

#[tokio::test]
async fn a_wrong_join_says_why() {
    let Some(bank) = Bank::open("wrong").await else { return };
    let open = bank.transaction("t").open().await.unwrap();
    let other = open.join("a", "shop", &bank.ledger).await.err().unwrap();
    assert!(matches!(other, session::Error::OtherDialect { .. }), "{other}");
    let unknown = open.join("b", "nowhere", &bank.ledger).await.err().unwrap();
    assert!(unknown.to_string().contains("nowhere"), "{unknown}");
    assert!(open.abort("wrong").await.unwrap().is_aborted());
    let late = open.join("c", "ledger", &bank.ledger).await.err().unwrap();
    assert!(matches!(late, session::Error::NotDone(_)), "{late}");
    bank.close_with((100, 100)).await;
}

/// Each mark begins an example of the manual, which ends at the next mark or with the file.
fn assert_on_page(source: &str) {
    let page = include_str!("../../../docs/reference/rust.md");
    for code in source.split("\n// On the page:\n").skip(1) {
        assert!(page.contains(&format!("```rust\n{code}```")), "the page lacks:\n{code}");
    }
}

/// As the handler of a web server must be.
fn sendable<F: Future + Send>(future: F) -> F {
    future
}

async fn add_to_both(tx: &Open, bank: &Bank) -> Result<(), Failure> {
    let mut ledger = tx.join("a", "ledger", &bank.ledger).await?;
    let mut shop = tx.join("b", "shop", &bank.shop).await?;
    query(ADD).execute(&mut *ledger).await?;
    query(ADD).execute(&mut *shop).await?;
    ledger.prepare().await?;
    Ok(shop.prepare().await?)
}

// On the page:
async fn transfer(
    hf: &Handfast,
    ledger: &PgPool,
    shop: &MySqlPool,
) -> Result<Ran<i64, Failure>, Error> {
    let order = hf.transaction("order-44").deadline(Duration::from_secs(30));
    let block = async |tx: &Open| {
        let mut from = tx.join("pay", "ledger", ledger).await?;
        let read = "SELECT v FROM account WHERE id = 7 FOR UPDATE";
        let balance: i64 = query_scalar(read).fetch_one(&mut *from).await?;
        if balance < 10 {
            return Err("no credit".into());
        }
        query("UPDATE account SET v = v - 10 WHERE id = 7").execute(&mut *from).await?;
        from.prepare().await?;

        let mut to = tx.join("book", "shop", shop).await?;
        query("UPDATE account SET v = v + 10 WHERE id = 7").execute(&mut *to).await?;
        to.prepare().await?;
        Ok(balance - 10)
    };
    order.run_with(block).await
}
