//! Keys of a scripted node: what is sent.

use std::time::Duration;

use futures_util::FutureExt as _;
use handfast_client::wire::BeginKey;
use tokio::time::advance;

use crate::script::{Script, answer, frozen, problem};

#[tokio::test(start_paused = true)]
async fn the_rest_of_a_wait_is_rounded_up_to_whole_milliseconds() {
    let _frozen = frozen();
    let node = Script::new(vec![answer(409, problem(409, "key_running"))]).await;
    let client = node.client();
    // A request with the longest wait is followed by another one for the rest.
    let begin = BeginKey { wait_ms: Some(25_000), ..BeginKey::default() };
    let mut begun = Box::pin(client.begin_key("shop", "k", &begin));
    assert!(begun.as_mut().now_or_never().is_none());
    advance(Duration::from_micros(500)).await;
    assert_eq!(begun.await.unwrap_err().problem().unwrap().code, "key_running");
    let waits = node.heard().into_iter().map(|heard| heard.body["wait_ms"].as_u64());
    assert_eq!(waits.collect::<Vec<_>>(), [Some(25_000); 2]);
}
