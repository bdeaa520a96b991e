//! What a loss means for subscriptions.

use std::{sync::Arc, time::Duration};

use handfast_node::Node;
use handfast_storage::Directory;

use super::load;

#[tokio::test]
async fn the_status_of_a_loss_says_that_subscriptions_may_run_sagas_again() {
    let dir = tempfile::tempdir().unwrap();
    let told = async |settings: &str| {
        let storage = Arc::new(Directory::open(dir.path(), None).unwrap());
        let node = Node::open(&load(settings).unwrap(), storage).await.unwrap();
        let parts = node.losses().status().await.unwrap().parts;
        node.close(Duration::ZERO).await;
        parts.into_iter().find(|lost| lost.part == "subscriptions").map(|lost| lost.meaning)
    };
    let one = "subscriptions.a = { resource = 'events', run = 'order' }";
    assert_eq!(told(one).await, None);
    let groups = dir.path().join("groups");
    std::fs::remove_dir_all(&groups).unwrap();
    std::fs::create_dir(&groups).unwrap();
    std::fs::write(groups.join("accept-loss"), "").unwrap();
    assert!(told(one).await.unwrap().contains("SAGAS MAY RUN A SECOND TIME"));
    assert_eq!(told("").await, None);
}
