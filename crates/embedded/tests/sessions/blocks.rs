//! What the drivers do by themselves in a block. The conformance suite has the rules that hold in
//! every language.

use futures_util::{FutureExt as _, TryStreamExt as _};
use handfast_client::wire::{Branch, Call, EventFilter};
use sqlx::{
    Connection as _, Executor as _, PgConnection, postgres::PgPoolOptions, query, query_scalar,
};

use super::{ADD, Bank, Failure, sendable};

const READ_ONLY: &str = "25006";
const LOCK: &str = "SELECT pg_advisory_xact_lock(1)";

/// Keeps [`LOCK`] waiting until it is closed.
async fn holder(bank: &Bank) -> PgConnection {
    let mut holder = PgConnection::connect(&bank.ledger_url).await.unwrap();
    query("SELECT pg_advisory_lock(1)").execute(&mut holder).await.unwrap();
    holder
}

fn state(error: &sqlx::Error) -> String {
    error.as_database_error().unwrap().code().unwrap().into()
}

#[tokio::test]
async fn no_write_stays_after_sqlx_has_rolled_the_branch_back() {
    let Some(bank) = Bank::open("unasked").await else { return };
    for gid in ["failed", "dropped"] {
        let ran = bank.transaction(gid).run_with(async |tx| -> Result<(), Failure> {
            let mut ledger = tx.join("a", "ledger", &bank.ledger).await?;
            if gid == "failed" {
                query("SELECT 1 / 0").execute(&mut *ledger).await.unwrap_err();
                (*ledger).begin().await.unwrap_err();
            } else {
                let holder = holder(&bank).await;
                assert!((*ledger).execute(LOCK).now_or_never().is_none());
                assert!((*ledger).begin().now_or_never().is_none());
                holder.close().await?;
            }
            let mut errors = Vec::new();
            for _ in 0..3 {
                errors.push(state(&query(ADD).execute(&mut *ledger).await.unwrap_err()));
            }
            assert_eq!(errors[2], READ_ONLY);
            Ok(ledger.prepare().await?)
        });
        assert!(ran.await.unwrap().outcome.is_aborted());
    }
    query(ADD).execute(&bank.ledger).await.unwrap();
    bank.close_with((101, 100)).await;
}

#[tokio::test]
async fn a_connection_is_writable_again_after_a_dropped_statement_has_failed() {
    let Some(bank) = Bank::open("pending").await else { return };
    let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
        let mut ledger = tx.join("a", "ledger", &bank.ledger).await?;
        let holder = holder(&bank).await;
        let fails = "SELECT pg_advisory_xact_lock(1); SELECT 1 / 0";
        assert!((*ledger).execute(fails).now_or_never().is_none());
        holder.close().await?;
        Err("timeout".into())
    });
    assert!(ran.await.unwrap().outcome.is_aborted());
    query(ADD).execute(&bank.ledger).await.unwrap();
    bank.close_with((101, 100)).await;
}

#[tokio::test]
async fn the_settings_of_a_pools_hooks_are_kept() {
    let Some(bank) = Bank::open("hooks").await else { return };
    for (gid, mode) in [("a", "READ WRITE"), ("b", "READ ONLY")] {
        let pool = PgPoolOptions::new().max_connections(1).after_connect(move |db, _| {
            let modes = format!("ISOLATION LEVEL SERIALIZABLE, {mode}");
            let set = format!("SET SESSION CHARACTERISTICS AS TRANSACTION {modes}");
            db.execute(sqlx::AssertSqlSafe(set)).map(|done| done.map(drop)).boxed()
        });
        let pool = pool.connect(&bank.ledger_url).await.unwrap();
        let ran = bank.transaction(gid).run_with(async |tx| -> Result<String, Failure> {
            let mut ledger = tx.join("a", "ledger", &pool).await?;
            let level = query_scalar("SHOW transaction_isolation").fetch_one(&mut *ledger).await?;
            ledger.prepare().await?;
            Ok(level)
        });
        let level = ran.await.unwrap().returned.unwrap().ok();
        let writes = query(ADD).execute(&pool).await.is_ok();
        assert_eq!((level, writes), ((gid == "a").then(|| "serializable".into()), gid == "a"));
        pool.close().await;
    }
    bank.close_with((101, 100)).await;
}

#[tokio::test]
async fn a_client_of_tokio_postgres_cannot_write_after_its_own_rollback() {
    let Some(bank) = Bank::open("own").await else { return };
    let connected = tokio_postgres::connect(&bank.ledger_url, tokio_postgres::NoTls).await;
    let (mut client, connection) = connected.unwrap();
    tokio::spawn(connection);
    let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
        let mut db = tx.join("a", "ledger", &mut client).await?;
        db.transaction().await?.commit().await?;
        let add = async |db: &mut tokio_postgres::Transaction<'_>| -> Result<(), Failure> {
            Ok(db.batch_execute(ADD).await?)
        };
        tx.savepoint(&mut *db, add).await?;
        db.batch_execute("ROLLBACK").await?;
        assert_eq!(db.batch_execute(ADD).await.unwrap_err().code().unwrap().code(), READ_ONLY);
        Ok(db.prepare().await?)
    });
    assert!(sendable(ran).await.unwrap().outcome.is_aborted());
    client.batch_execute(ADD).await.unwrap();
    bank.close_with((101, 100)).await;
}

#[tokio::test]
async fn events_follow_both_kinds_of_savepoints() {
    let Some(bank) = Bank::open("events").await else { return };
    let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
        let mut ledger = tx.join("a", "ledger", &bank.ledger).await?;
        let mut shop = tx.join("b", "shop", &bank.shop).await?;
        for name in ["Dropped", "Kept"] {
            let end = move || if name == "Kept" { Ok(()) } else { Err(Failure::from("no")) };
            let ours = tx.savepoint(&mut *ledger, async |db| {
                query(ADD).execute(db).await?;
                tx.add(Branch::event(&format!("ours-{name}"), "s", name, 1)).await?;
                end()
            });
            assert_eq!(ours.await.is_ok(), name == "Kept");
            let tx = tx.clone();
            let theirs = shop.transaction(move |db| {
                Box::pin(async move {
                    query(ADD).execute(&mut **db).await?;
                    tx.add(Branch::event(&format!("theirs-{name}"), "z", name, 2)).await?;
                    end()
                })
            });
            assert_eq!(theirs.await.is_ok(), name == "Kept");
        }
        ledger.prepare().await?;
        Ok(shop.prepare().await?)
    });
    let ran = sendable(ran).await.unwrap();
    assert!(ran.outcome.is_committed(), "{ran:?}");
    let types = bank.hf.events(EventFilter::default()).map_ok(|event| event.event_type);
    assert_eq!(types.try_collect::<Vec<_>>().await.unwrap(), ["Kept", "Kept"]);
    bank.close_with((101, 101)).await;
}

#[tokio::test]
async fn a_delivery_for_an_abort_does_not_wait_for_its_savepoint() {
    let Some(bank) = Bank::open("sorry").await else { return };
    let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
        let mut ledger = tx.join("a", "ledger", &bank.ledger).await?;
        let fails = tx.savepoint(&mut *ledger, async |_| -> Result<(), Failure> {
            tx.deliver("sorry", "ledger", Call::sql("SELECT 1", vec![])).when_aborted().await?;
            Err("no".into())
        });
        fails.await
    });
    let ran = ran.await.unwrap();
    assert_eq!(ran.returned.unwrap().unwrap_err().to_string(), "no");
    assert!(ran.outcome.transaction().unwrap().branches.iter().any(|one| one.name == "sorry"));
    bank.close_with((100, 100)).await;
}

#[tokio::test]
async fn a_savepoint_that_is_dropped_aborts_the_transaction() {
    let Some(bank) = Bank::open("timeout").await else { return };
    let ran = bank.transaction("t").run_with(async |tx| -> Result<(), Failure> {
        let mut ledger = tx.join("a", "ledger", &bank.ledger).await?;
        let (arrive, arrived) = tokio::sync::oneshot::channel();
        let half = tx.savepoint(&mut *ledger, async |db| -> Result<(), Failure> {
            query(ADD).execute(db).await?;
            arrive.send(()).unwrap();
            std::future::pending().await
        });
        tokio::select! {
            ended = half => panic!("{ended:?}"),
            Ok(()) = arrived => {}
        }
        Ok(ledger.prepare().await?)
    });
    assert!(ran.await.unwrap().outcome.is_aborted());
    bank.close_with((100, 100)).await;
}

#[tokio::test]
async fn the_check_of_a_database_mentions_migrations() {
    let Some(bank) = Bank::open("check").await else { return };
    for (resource, is_database) in [("ledger", true), ("shop", true), ("events", false)] {
        let findings = bank.hf.check(resource).await.unwrap();
        let says = findings.iter().any(|one| one.code == "migrations" && !one.cure.is_empty());
        assert_eq!(says, is_database, "{findings:?}");
    }
    bank.close_with((100, 100)).await;
}
