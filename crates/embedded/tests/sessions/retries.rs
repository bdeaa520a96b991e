//! Retries after real deadlocks and serialization failures.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::{join, join_all};
use handfast_client::{Error, Handfast, Open, Ran};
use sqlx::{PgPool, query, raw_sql};
use tokio::sync::Barrier;

use super::{ADD, Bank, Failure, assert_on_page, sendable};

#[tokio::test]
async fn many_callers_of_the_block_on_the_page_commit_once() {
    assert_on_page(include_str!("retries.rs"));
    let Some(bank) = Bank::open("callers").await else { return };
    let conflicts = "CREATE SEQUENCE runs; CREATE FUNCTION conflict() RETURNS trigger AS $$BEGIN \
        IF nextval('runs') <= 3 THEN RAISE serialization_failure; END IF; RETURN NEW; END$$ \
        LANGUAGE plpgsql; \
        CREATE TRIGGER conflict BEFORE UPDATE ON account FOR EACH ROW EXECUTE FUNCTION conflict()";
    raw_sql(conflicts).execute(&bank.ledger).await.unwrap();
    let callers = (0..16).map(|_| {
        let (hf, ledger) = (bank.hf.with_timeout(Duration::from_secs(60)), bank.ledger.clone());
        tokio::spawn(async move { pay(&hf, &ledger).await.unwrap() })
    });
    let all: Vec<_> = join_all(callers).await.into_iter().map(Result::unwrap).collect();
    for ran in &all {
        assert!(ran.outcome.is_committed(), "{ran:?}");
        assert_eq!(ran.outcome.transaction().unwrap().gid, "order-46:try4");
    }
    assert_eq!(all.iter().filter(|ran| ran.returned.is_some()).count(), 1);
    bank.close_with((90, 100)).await;
}

#[tokio::test]
async fn the_victim_of_a_deadlock_runs_again() {
    let Some(bank) = Bank::open("victim").await else { return };
    query("INSERT INTO account VALUES (8, 100)").execute(&bank.ledger).await.unwrap();
    let (both, runs) = (Barrier::new(2), AtomicU32::new(0));
    let pool = PgPool::connect(&bank.ledger_url).await.unwrap();
    let caller = async |gid: &str, ids: [i32; 2]| {
        let block = async |tx: &Open| -> Result<(), Failure> {
            let mut db = tx.join("a", "ledger", &pool).await?;
            let add = |id| query("UPDATE account SET v = v + 1 WHERE id = $1").bind(id);
            add(ids[0]).execute(&mut *db).await?;
            if runs.fetch_add(1, Relaxed) < 2 {
                both.wait().await;
            }
            add(ids[1]).execute(&mut *db).await?;
            Ok(db.prepare().await?)
        };
        bank.transaction(gid).run_with_retries(block).await.unwrap().outcome
    };
    let (first, second) = join(caller("a", [7, 8]), caller("b", [8, 7])).await;
    assert!(first.is_committed() && second.is_committed(), "{first:?} {second:?}");
    assert!(runs.load(Relaxed) > 2);
    pool.close().await;
    bank.close_with((102, 100)).await;
}

#[tokio::test]
async fn a_serialization_failure_of_mariadb_is_retried() {
    let Some(bank) = Bank::open("changed").await else { return };
    let block = async |tx: &Open| -> Result<(), Failure> {
        let mut db = tx.join("a", "shop", &bank.shop).await?;
        query(ADD).execute(&mut *db).await?;
        if tx.gid() == "t" {
            raw_sql("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1020").execute(&mut *db).await?;
        }
        Ok(db.prepare().await?)
    };
    let ran = bank.transaction("t").run_with_retries(block).await.unwrap();
    assert!(ran.outcome.is_committed(), "{ran:?}");
    bank.close_with((100, 101)).await;
}

#[tokio::test]
async fn a_serialization_failure_of_tokio_postgres_is_retried() {
    let Some(bank) = Bank::open("serial").await else { return };
    let runs = AtomicU32::new(0);
    let block = async |tx: &Open| -> Result<(), Failure> {
        let connected = tokio_postgres::connect(&bank.ledger_url, tokio_postgres::NoTls).await;
        let (mut client, connection) = connected?;
        tokio::spawn(connection);
        client.batch_execute("SET default_transaction_isolation = 'repeatable read'").await?;
        let db = tx.join("a", "ledger", &mut client).await?;
        db.batch_execute("SELECT v FROM account").await?;
        if runs.fetch_add(1, Relaxed) == 0 {
            query(ADD).execute(&bank.ledger).await?;
        }
        db.batch_execute(ADD).await?;
        Ok(db.prepare().await?)
    };
    let ran = sendable(bank.transaction("t").run_with_retries(block)).await.unwrap();
    assert!(ran.outcome.is_committed() && runs.load(Relaxed) == 2, "{ran:?}");
    bank.close_with((102, 100)).await;
}

// On the page:
async fn pay(hf: &Handfast, ledger: &PgPool) -> Result<Ran<(), Failure>, Error> {
    let block = async |tx: &Open| {
        let mut db = tx.join("pay", "ledger", ledger).await?;
        query("UPDATE account SET v = v - 10 WHERE id = 7").execute(&mut *db).await?;
        Ok(db.prepare().await?)
    };
    hf.transaction("order-46").session("pay", "ledger").run_with_retries(block).await
}
