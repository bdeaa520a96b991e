//! Applications that check the rule in their own connections.

use handfast_node::{Problem, coordinator::AddedSession};

use super::{bank::Connection, *};

pub async fn add(node: &Node, gid: &str, resource: &str) -> Result<AddedSession, Problem> {
    let branch = json!({"name": resource, "resource": resource, "kind": "session"});
    node.transactions().add_session(gid, from(branch)).await
}

async fn open(node: &Node, gid: &str, isolation: Option<&str>) {
    let isolation = isolation.map_or(json!({}), |level| json!({"isolation": level}));
    begin(node, with(json!({"gid": gid, "open": true}), isolation)).await;
}

/// Opens an account if the rule allows that, and prepares. Returns whether it did.
async fn try_opening(bank: &Bank, node: &Node, gid: &str, id: usize) -> bool {
    let (mut sessions, mut rich) = (Vec::new(), 0);
    for (resource, url) in ["a", "b"].into_iter().zip(&bank.urls) {
        let added = add(node, gid, resource).await.unwrap();
        let AddedSession::Ready(session) = added else { panic!("{added:?}") };
        let mut connection = Connection::to(url).await;
        for text in &session.begin {
            connection.run(text).await;
        }
        rich += connection.number(RICH).await;
        sessions.push((connection, session.prepare));
    }
    if rich == 0 {
        sessions[id % 2].0.run(&format!("INSERT INTO account VALUES ({id}, 2000)")).await;
    }
    for (mut connection, prepare) in sessions {
        for text in &prepare {
            connection.run(text).await;
        }
    }
    rich == 0
}

#[tokio::test]
async fn sessions_keep_the_rule_only_with_isolation() {
    let Some(bank) = Bank::new(POSTGRES).await else { return };
    let node = bank.open(&[]).await;
    for (gid, id) in [("x", 10), ("y", 11)] {
        open(&node, gid, None).await;
        assert!(try_opening(&bank, &node, gid, id).await);
    }
    tokio::join!(commit(&node, "x"), commit(&node, "y"));
    all_ended(&node).await;
    assert_eq!(bank.sum(RICH).await, 2);

    for round in 2..5 {
        bank.run("DELETE FROM account WHERE id > 2").await;
        let application = async |id: usize| {
            let gid = format!("s{id}");
            open(&node, &gid, Some("serializable")).await;
            let has_opened = try_opening(&bank, &node, &gid, id).await;
            commit(&node, &gid).await;
            usize::from(has_opened)
        };
        let others = join_all((0..3).map(|at| application(round * 10 + at)));
        let (others, plain) = tokio::join!(others, begin(&node, opening(round * 10 + 5, false)));
        assert_eq!(others.iter().sum::<usize>() + usize::from(end(&plain) == "committed"), 1);
        all_ended(&node).await;
        assert_eq!(bank.sum(RICH).await, 1);
    }
    bank.remove(node).await;
}

#[tokio::test]
async fn of_sessions_that_wait_for_each_other_the_youngest_aborts() {
    let Some(bank) = Bank::new(MYSQL).await else { return };
    let node = bank.open(&[]).await;
    for (gid, resource) in [("old", "a"), ("young", "b")] {
        open(&node, gid, Some("serializable")).await;
        add(&node, gid, resource).await.unwrap();
    }
    // A request that is given up waits no more.
    tokio::select! {
        added = add(&node, "young", "a") => panic!("{added:?}"),
        () = until_waiting(&node, "a", 1) => {}
    }
    until_waiting(&node, "a", 0).await;
    let (young, old) = tokio::join!(add(&node, "young", "a"), async {
        until_waiting(&node, "a", 1).await;
        add(&node, "old", "b").await
    });
    assert!(matches!(&young, Ok(AddedSession::NotTaken(it)) if end(it) == "deadlock"), "{young:?}");
    assert!(matches!(old, Ok(AddedSession::Ready(_))), "{old:?}");
    abort(&node, "old").await;
    bank.remove(node).await;
}

#[tokio::test]
async fn sessions_have_their_locks_again_after_a_restart() {
    let Some(bank) = Bank::new(POSTGRES).await else { return };
    let node = bank.open(&[]).await;
    open(&node, "first", Some("serializable")).await;
    assert!(try_opening(&bank, &node, "first", 10).await);
    node.close(Duration::ZERO).await;

    let node = bank.open(&[]).await;
    let (second, ()) = tokio::join!(begin(&node, opening(11, false)), async {
        until_waiting(&node, "a", 1).await;
        commit(&node, "first").await;
    });
    assert_eq!(end(&second), "rows_mismatch");
    bank.remove(node).await;
}
