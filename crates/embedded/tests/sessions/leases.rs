//! Blocks under a lease.

use handfast_client::{Open, Outcome};
use sqlx::{query, query_scalar};

use super::{Bank, Failure, add_to_both};

const SAMPLED: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn is_leased(outcome: &Outcome) -> bool {
    outcome.transaction().unwrap().gid.contains("-8f45-")
}

#[tokio::test]
async fn a_database_decides_and_the_connections_are_as_before() {
    let Some(bank) = Bank::open("decides").await else { return };
    let state = async || -> (String, String) {
        let ledger = "SELECT concat(pg_backend_pid(), current_setting('transaction_read_only'))";
        let shop = "SELECT concat_ws(' ', connection_id(), @@autocommit, @@wait_timeout)";
        let ledger = query_scalar(ledger).fetch_one(&bank.ledger).await.unwrap();
        (ledger, query_scalar(shop).fetch_one(&bank.shop).await.unwrap())
    };
    let before = state().await;
    for hf in [bank.hf.clone(), bank.hf.with_traceparent(SAMPLED)] {
        let ran = hf.new_transaction().run_with(async |tx| add_to_both(tx, &bank).await);
        let outcome = ran.await.unwrap().outcome;
        let Outcome::Committed(committed) = outcome else { panic!("{outcome:?}") };
        assert_eq!(committed.decided_at_ms, None, "the node has decided");
        assert_eq!(state().await, before);
    }
    // A gid that the caller has seen stays.
    let named = bank.hf.new_transaction();
    let gid = named.gid().to_owned();
    let ran = named.run_with(async |tx| Err::<(), _>(tx.gid().to_owned())).await.unwrap();
    assert_eq!(ran.returned, Some(Err(gid)));
    bank.close_with((102, 102)).await;
}

#[tokio::test]
async fn a_pool_of_one_is_free_after_prepare_and_a_dropped_session_aborts() {
    let Some(bank) = Bank::open("free").await else { return };
    let connected = tokio_postgres::connect(&bank.ledger_url, tokio_postgres::NoTls).await;
    let (mut client, connection) = connected.unwrap();
    tokio::spawn(connection);
    for is_dropped in [false, true] {
        let block = async |tx: &Open| -> Result<(), Failure> {
            add_to_both(tx, &bank).await?;
            query("SELECT 1").execute(&bank.shop).await?;
            tx.join("c", "ledger", &bank.ledger).await?.prepare().await?;
            let last = tx.join("d", "ledger", &mut client).await?;
            if is_dropped { Ok(()) } else { Ok(last.prepare().await?) }
        };
        let ran = bank.hf.new_transaction().run_with(block).await.unwrap();
        match &ran.outcome {
            Outcome::Committed(_) if !is_dropped => {}
            Outcome::Aborted(no) if is_dropped && no.code == "not_prepared" => {}
            _ => panic!("{ran:?}"),
        }
        assert!(is_leased(&ran.outcome));
    }
    bank.close_with((101, 101)).await;
}
