//! TLS and a password by the node's settings, at a private server that is killed meanwhile.

use std::{fs, time::Duration};

use handfast_node::Node;
use handfast_storage::Memory;
use handfast_wire::{FindingLevel, Outcome};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;
use xtask::{
    process::Interrupt,
    servers::{NATS, Options, Server, Servers},
};

use super::{Bed, LONG, begin, delivery, ended, events_of, open, read};

const SETTINGS: &str = r#"
    tls { cert_file: own.pem, key_file: own.key, ca_file: ca.pem, verify: true, timeout: 30 }
    authorization { user: app, password: "p@ss/1", timeout: 30 }"#;

/// Server and client show the same certificate.
fn files() -> Vec<(String, String)> {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let issuer = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let (key, own) = (KeyPair::generate().unwrap(), CertificateParams::new(["127.0.0.1".into()]));
    let files = [
        ("ca.pem", issuer.pem()),
        ("own.pem", own.unwrap().signed_by(&key, &issuer).unwrap().pem()),
        ("own.key", key.serialize_pem()),
        ("right", "p@ss/1".into()),
        ("wrong", "hidden".into()),
        ("extra", SETTINGS.into()),
    ];
    files.map(|(name, text)| (name.into(), text)).into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_logs_in_over_tls_and_goes_on_after_a_restart_of_the_broker() {
    let Some(shared) = Bed::new("HANDFAST_TEST_NATS").await else { return };
    shared.broker.close().await;
    let options = Options { files: files(), ..Options::of([&NATS]) };
    let mut server = Servers::start(&options, &Interrupt::default()).unwrap().0.remove(0);
    let url = server.url.replace("://", "://app@");
    let [ca, cert, key, right, wrong] = ["ca.pem", "own.pem", "own.key", "right", "wrong"]
        .map(|name| server.directory().join(name).display().to_string());
    let node_with = async |password: &str| {
        let flags = [
            ("resources.bus.url", &*url),
            ("resources.bus.secret_file", password),
            ("resources.bus.ca_file", &ca),
            ("resources.bus.client_cert_file", &cert),
            ("resources.bus.client_key_file", &key),
            ("subscriptions.back.resource", "bus"),
            ("subscriptions.back.from", "orders"),
            ("subscriptions.back.append", "received"),
        ];
        open(&Memory::new(), &flags).await
    };
    let password = fs::read_to_string(&right).unwrap();
    let owner = handfast_brokers::open(handfast_brokers::Settings {
        secret: Some(std::sync::Arc::new(move || Ok(password.clone()))),
        ca_file: Some(ca.clone().into()),
        client_tls: Some((cert.clone().into(), key.clone().into())),
        timeout: LONG / 2,
        ..handfast_brokers::Settings::new(&url)
    });
    owner.unwrap().create("orders").await.unwrap();

    let node = node_with(&wrong).await;
    let found = node.transactions().check_resource("bus").await.unwrap();
    let error = &found.iter().find(|it| it.level == FindingLevel::Error).unwrap().message;
    assert!(error.contains("refuses the login") && !error.contains("hidden"), "{error}");
    node.close(Duration::ZERO).await;

    let node = node_with(&right).await;
    goes_on_after_a_restart(&node, &mut server).await;
    node.close(Duration::ZERO).await;
}

async fn goes_on_after_a_restart(node: &Node, server: &mut Server) {
    let publish = async |gid: &str| {
        let request =
            json!({"gid": gid, "branches": [delivery("told", "bus", "orders", json!(1))]});
        assert_eq!(begin(node, request).await.unwrap().outcome, Outcome::Committed);
    };
    let received = async |count: usize| {
        loop {
            // The stream does not exist before its first event.
            let has_begun = node.events().read_stream("received".into(), read(json!({}))).await;
            if has_begun.is_ok() && events_of(node, "received").await.len() >= count {
                return events_of(node, "received").await;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    publish("before").await;
    tokio::time::timeout(LONG, received(1)).await.unwrap();
    server.crash().unwrap();
    publish("meanwhile").await;
    server.restart().unwrap();
    ended(node, "meanwhile").await;
    let events = tokio::time::timeout(LONG, received(2)).await.unwrap();
    assert_eq!(
        Vec::from_iter(events.iter().map(|it| &it["id"])),
        ["before/told", "meanwhile/told"]
    );
}
