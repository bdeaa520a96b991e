//! Cuts that the client's drivers join, and the levels of transactions.

use std::time::Duration;

use handfast_client::{Handfast, Outcome, params, session, wire::ReadEvents};
use sqlx::{PgPool, query_scalar};

use super::{Bank, Failure, add_to_both};
use crate::until;

const READ: &str = "SELECT v FROM account";
const KEEP: Duration = Duration::from_secs(600);

#[tokio::test]
async fn the_audit_on_the_page_leaves_its_connection_free() {
    let (_, code) = include_str!("cuts.rs").rsplit_once("// On the page:\n").unwrap();
    let page = include_str!("../../../../docs/reference/rust.md");
    assert!(page.contains(&format!("```rust\n{code}```")), "the page lacks:\n{code}");
    let Some(bank) = Bank::open("audit").await else { return };
    assert_eq!(audit(&bank.hf, &[("ledger", &bank.ledger)]).await.unwrap(), 100);
    bank.close_with((100, 100)).await;
}

#[tokio::test]
async fn a_cut_is_read_until_it_is_dropped_and_by_those_who_have_joined() {
    let Some(bank) = Bank::open("cut").await else { return };
    let connected = tokio_postgres::connect(&bank.ledger_url, tokio_postgres::NoTls).await;
    let (mut client, connection) = connected.unwrap();
    tokio::spawn(connection);
    let cut = bank.hf.snapshot(["ledger"], KEEP).await.unwrap();
    let add =
        bank.transaction("t").serializable().run_with(async |tx| add_to_both(tx, &bank).await);
    assert!(add.await.unwrap().outcome.is_committed());
    let other = cut.join("ledger", &bank.shop).await.err().unwrap();
    assert!(matches!(other, session::Error::OtherDialect { .. }), "{other}");
    let absent = cut.join("shop", &bank.ledger).await.err().unwrap();
    assert!(absent.to_string().contains("`shop` is no database of the cut"), "{absent}");

    let db = cut.join("ledger", &mut client).await.unwrap();
    let begin = cut.at("ledger").unwrap().begin.join("; ");
    drop(cut);
    let (late, connection) =
        tokio_postgres::connect(&bank.ledger_url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    until(async || late.batch_execute(&format!("{begin}; ROLLBACK")).await.is_err()).await;
    assert_eq!(db.query_one(READ, &[]).await.unwrap().get::<_, i64>(0), 100);
    drop(db);
    assert_eq!(client.query_one(READ, &[]).await.unwrap().get::<_, i64>(0), 101);
    bank.close_with((101, 101)).await;
}

#[tokio::test]
async fn a_snapshot_read_has_rows_and_is_not_recorded() {
    let Some(bank) = Bank::open("read").await else { return };
    let read = bank.hf.transaction("r").snapshot().sql("a", "shop", READ, params![]).returning();
    let outcome = read.clone().read("b", ReadEvents::stream("s")).run().await.unwrap();
    let Outcome::Committed(done) = outcome else { panic!("{outcome:?}") };
    assert_eq!(done.results["a"][0].rows, [[100]]);
    assert!(done.results["b"][0].rows.is_empty());
    assert!(read.expect_rows(2).run().await.unwrap().is_aborted());
    assert!(bank.hf.get("r").await.is_err());
    bank.close_with((100, 100)).await;
}

// On the page:
async fn audit(hf: &Handfast, banks: &[(&str, &PgPool)]) -> Result<i64, Failure> {
    let cut = hf.snapshot(banks.iter().map(|bank| bank.0), Duration::from_secs(60)).await?;
    let mut total = 0;
    for &(resource, pool) in banks {
        let mut db = cut.join(resource, pool).await?;
        let sum = query_scalar::<_, i64>("SELECT sum(v)::bigint FROM account");
        total += sum.fetch_one(&mut *db).await?;
    }
    cut.release().await?;
    Ok(total)
}
