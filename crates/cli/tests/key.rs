//! `key` against a real node.

use handfast_client::{
    Handfast,
    wire::{BeginKey, BegunKey, CheckpointKey, CompleteKey, KeyRun, RecoveryPoint, StoredResponse},
};
use serde_json::{Value, json};

use crate::live::Node;

/// A request that runs under the key `k`, with one result.
async fn begun(hf: &Handfast, scope: &str) -> KeyRun {
    let begin = BeginKey { worker: Some("api-3".into()), ..BeginKey::default() };
    let begun = hf.begin_key(scope, "k", &begin).await.unwrap();
    let BegunKey::Running(run) = begun else { panic!("{begun:?}") };
    let point = RecoveryPoint { name: "charge".into(), data: json!({ "id": 7 }) };
    let checkpoint = CheckpointKey { owner: run.owner.clone(), point };
    hf.checkpoint_key(scope, "k", &checkpoint).await.unwrap();
    run
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sees_what_runs_and_releases_it() {
    let node = Node::start();
    let hf = Handfast::connect(&node.url).await.unwrap();
    begun(&hf, "pay").await;
    let (_, out, _) = node.run(&["key", "ls", "--state", "running"]);
    assert!(out.contains("k    pay    running"), "{out}");
    let (_, out, _) = node.run(&["key", "show", "k"]);
    for shown in ["running by api-3", "next: ", "charge: {\"id\":7}"] {
        assert!(out.contains(shown), "{shown} is not in {out}");
    }
    let release = ["key", "release", "k", "--reason", "it hangs", "--only"];
    let (code, _, err) = node.run(&[&release[..], &["2"]].concat());
    assert!(code == 2 && err.contains("key_superseded"), "{code} {err}");
    let (code, out, err) = node.run(&[&release[..], &["1"]].concat());
    assert!(code == 0 && out.contains("released") && out.contains("it hangs"), "{out} {err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_found_without_its_scope_unless_several_have_it() {
    let node = Node::start();
    let hf = Handfast::connect(&node.url).await.unwrap();
    let (code, out, err) = node.run(&["key", "show", "k"]);
    assert!(code == 6 && out.is_empty() && err.contains("`k`"), "{code} {err}");
    let run = begun(&hf, "pay").await;
    begun(&hf, "refund").await;
    let response =
        StoredResponse { status: 201, body: "paid\u{1b}[31m".into(), ..Default::default() };
    let complete = CompleteKey { owner: run.owner, response: Some(response), ..Default::default() };
    hf.complete_key("pay", "k", &complete).await.unwrap();
    assert_eq!(node.run(&["key", "ls", "--until", "1h"]).1, "no such key\n");
    let first = node.run(&["key", "ls", "--since", "1h", "--limit", "1"]).1;
    assert!(first.contains("and more") && first.lines().count() == 3, "{first}");
    let (code, _, err) = node.run(&["key", "show", "k"]);
    assert!(code == 2 && err.contains("refund, pay") | err.contains("pay, refund"), "{code} {err}");
    let (_, out, _) = node.run(&["key", "show", "k", "--scope", "pay"]);
    assert!(out.contains("answer: 201, paid [31m") && out.contains("done"), "{out}");
    let (_, out, _) = node.run(&["--json", "key", "show", "k", "--scope", "pay"]);
    let shown: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(shown["response"]["body"], "paid\u{1b}[31m");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_found_among_many_that_begin_like_it_and_never_taken_for_another() {
    let node = Node::start();
    let hf = Handfast::connect(&node.url).await.unwrap();
    let of = |caller: &str| BeginKey { caller: Some(caller.into()), ..BeginKey::default() };
    hf.begin_key("pay", "1", &of("alice")).await.unwrap();
    let (hf, others) = (&hf, &of("bob"));
    for hundred in 10..20 {
        let begin = async |n| hf.begin_key("pay", &format!("{hundred}{n:02}"), others).await;
        futures_util::future::try_join_all((0..100).map(begin)).await.unwrap();
    }
    assert_eq!(node.run(&["key", "show", "1"]).0, 0);
    let (code, _, err) = node.run(&["key", "release", "1", "--scope", "pay", "--reason", "why"]);
    assert!(code == 2 && err.contains("pay~"), "{code} {err}");
    assert_eq!(node.run(&["key", "show", "1", "--scope", "pa"]).0, 6);
    hf.begin_key("pay", "1", others).await.unwrap();
    let (code, _, err) = node.run(&["key", "release", "1", "--reason", "it hangs"]);
    assert!(code == 2 && err.contains("several scopes"), "{code} {err}");
}
