//! Settings from code and from a file.

use std::{fs, sync::Arc, time::Duration};

use handfast_client::Handfast;
use handfast_embedded::{Error, Node, Settings};
use handfast_storage::Memory;

use crate::append;

#[tokio::test]
async fn all_wrong_settings_are_named_at_once() {
    let settings = Settings::in_memory().set("open_mx", 1).resource("shop", "ftp://127.0.0.1");
    let Err(Error::Settings(error)) = Node::open(settings).await else { panic!("it was taken") };
    let text = error.to_string();
    assert!(text.contains("open_mx (set by the program): no such setting; did you"), "{text}");
    assert!(text.contains("resources.shop.url"), "{text}");
}

#[tokio::test]
async fn the_tokens_of_a_file_guard_the_port_and_not_the_program() {
    let directory = tempfile::tempdir().unwrap();
    let [file, data, secret] = ["node.toml", "data", "token"].map(|it| directory.path().join(it));
    let token = "a token that only reads";
    fs::write(&secret, token).unwrap();
    let toml = format!(
        "data_dir = {data:?}\nlisten = \"127.0.0.1:1\"\n\
         [auth.tokens.reader]\nrole = \"read\"\ntoken_file = {secret:?}\n"
    );
    fs::write(&file, toml).unwrap();
    let node = Node::open(Settings::file(&file).set("listen", "127.0.0.1:0")).await.unwrap();
    let url = node.serve().await.unwrap();
    assert_eq!(append(&node.client(), "s").await.unwrap(), 1);
    assert!(data.join("events").is_dir());

    let stranger = Handfast::connect(&url).await.unwrap();
    assert!(matches!(stranger.last_position().await, Err(handfast_client::Error::Refused(_))));
    let reader = Handfast::builder(&url).token(token).build().unwrap();
    assert_eq!(reader.last_position().await.unwrap(), 1);
    assert!(matches!(append(&reader, "s").await, Err(handfast_client::Error::Refused(_))));
    node.close().await;
}

#[tokio::test]
async fn a_port_that_is_taken_leaves_the_node_open() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = Settings::in_memory().set("listen", taken.local_addr().unwrap());
    let node = Node::open(settings).await.unwrap();
    assert!(matches!(node.serve().await, Err(Error::Listen(_))));
    assert_eq!(append(&node.client(), "s").await.unwrap(), 1);
}

#[tokio::test]
async fn a_client_with_two_addresses_follows_the_storage_to_another_node() {
    let memory = Memory::new();
    let open = async |listen: &str| {
        let settings = Settings::storage(Arc::new(memory.open())).set("listen", listen);
        let node = Node::open(settings).await.unwrap();
        (node.serve().await.unwrap(), node)
    };
    // It holds the port of the second node, and answers nothing.
    let reserved = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let second = reserved.local_addr().unwrap().to_string();
    let (url, first) = open("127.0.0.1:0").await;
    let hf = Handfast::connect(&format!("{url},http://{second}")).await.unwrap();
    let lease = hf.lock("l").ttl(Duration::from_secs(600)).acquire().await.unwrap();
    assert_eq!(append(&hf, "s").await.unwrap(), 1);
    first.close().await;
    drop(reserved);
    let _second = open(&second).await;
    assert_eq!(append(&hf, "s").await.unwrap(), 2);
    lease.release().await.unwrap();
}
