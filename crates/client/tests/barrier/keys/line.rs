//! The connection to the database breaks while a request commits.

use handfast_client::barrier::Dialect;
use handfast_testkit::{Fault, Relay};

use super::*;

/// Whether the commit that is lost has arrived.
pub async fn lost_commits<DB: Local>(bed: &Bed) {
    if bed.dialect == Dialect::Sqlite {
        return; // It has no connection that could break.
    }
    for arrives in [true, false] {
        let relay = Relay::to(&bed.url);
        let pool = pool::<DB>(&relay.url).await;
        let before = bed.balance();
        let key = format!("arrives-{arrives}");
        let first = run(&pool, &key).await;
        pay(&first).await;
        relay.plan("COMMIT", if arrives { Fault::BreakAfterRequest } else { Fault::LoseRequest });
        let ended = pool.complete(first, KeyEnd::Done, Some(answer(200))).await;
        assert!(relay.has_happened(), "the connection did not break");
        if arrives {
            ended.unwrap();
            assert_eq!(replay(&pool, &key).await.response, answer(200));
        } else {
            assert!(matches!(ended, Err(StoreError::Refused(_))), "{ended:?}");
            drop(run(&pool, &key).await);
        }
        assert_eq!(bed.balance(), before + 100 * i64::from(arrives));
    }
}
