//! TLS, logins, rights and a crash. They share one server, because Kafka starts slowly.

use std::{fs, sync::Arc, time::Duration};

use handfast_brokers::{Failure, Settings, Start, open};
use krafka::admin::{AclBinding, AclOperation, AclPatternType, AclPermissionType, AclResourceType};
use parking_lot::Mutex;
use xtask::servers::{KAFKA, Server};

use super::Topic;
use crate::{
    conformance::survives_a_restart,
    support::{Certificates, PATIENCE, message, numbers, private, publish, take, until},
};

const EXTRA: &str = r#"
listeners+=SSL
listeners+=SASL_SSL
listeners+=SASL_PLAINTEXT
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL,\
    SASL_SSL:SASL_SSL,SASL_PLAINTEXT:SASL_PLAINTEXT
ssl.keystore.type=PEM
ssl.keystore.location=server-both.pem
ssl.truststore.type=PEM
ssl.truststore.location=ca.pem
listener.name.ssl.ssl.client.auth=required
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl_plaintext.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=\
    org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=\
    org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=\
    org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_ssl.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="p@ss/1";
scram+=SCRAM-SHA-256=[name=bob,password=p@ss/1]
scram+=SCRAM-SHA-512=[name=eve,password=p@ss/1]
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
super.users=User:ANONYMOUS
"#;

/// Where the server listens.
struct Listeners {
    settings: String,
    certificates: Certificates,
}

impl Listeners {
    fn of(server: &Server, certificates: Certificates) -> Self {
        let settings = fs::read_to_string(server.directory().join("kafka.properties")).unwrap();
        Self { settings, certificates }
    }

    fn at(&self, name: &str, login: &str, options: &str) -> Settings {
        let (_, rest) = self.settings.split_once(&format!(",{name}://")).unwrap();
        let host = rest.split([',', '\n']).next().unwrap();
        let ca_file = name.ends_with("SSL").then(|| self.certificates.ca_file());
        let url = format!("kafka://{login}{host}{options}");
        Settings { ca_file, timeout: PATIENCE / 2, ..Settings::new(&url) }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_logins_rights_and_a_crash() {
    let certificates = Certificates::new();
    let Some(mut server) = private(&KAFKA, certificates.files(EXTRA)) else { return };
    let listeners = Listeners::of(&server, certificates);
    let plain = Settings { timeout: PATIENCE / 2, ..Settings::new(&server.url) };
    let topic = Topic::at(plain, 1, &[("max.message.bytes", "5000")]).await;
    every_login_publishes_and_reads(&listeners, &topic).await;
    bad_logins_are_refused(&listeners, &topic).await;
    a_new_password_is_read(&listeners).await;
    missing_rights_are_told(&listeners, &topic).await;
    topic.broker.close().await;
    drop(topic);
    // Publishing to the dead server takes all of this time.
    let timeout = Duration::from_secs(7);
    let settings =
        Settings { timeout, ..listeners.at("SASL_SSL", "ann:p%40ss%2F1@", "?sasl=plain") };
    survives_a_restart(&mut server, settings).await;
}

async fn every_login_publishes_and_reads(listeners: &Listeners, topic: &Topic) {
    let client_tls = Some(listeners.certificates.client_tls());
    let logins = [
        Settings { client_tls, ..listeners.at("SSL", "", "") },
        listeners.at("SASL_SSL", "ann:p%40ss%2F1@", "?sasl=plain"),
        listeners.at("SASL_SSL", "bob:p%40ss%2F1@", "?sasl=SCRAM-SHA-256"),
        listeners.at("SASL_PLAINTEXT", "eve:p%40ss%2F1@", ""),
    ];
    for (number, settings) in logins.into_iter().enumerate() {
        let broker = open(settings).unwrap();
        publish(&*broker, &topic.name, number..number + 1).await;
        let mut consumer = broker.subscribe(&topic.name, "logins", Start::Oldest).await.unwrap();
        assert_eq!(numbers(&take(&mut *consumer, 1).await), [number]);
        consumer.acknowledge().await.unwrap();
        broker.close().await;
        assert!(consumer.next(1).await.is_err());
    }
}

async fn bad_logins_are_refused(listeners: &Listeners, topic: &Topic) {
    let (good, strangers) = (listeners.at("SASL_SSL", "eve:p%40ss%2F1@", ""), Certificates::new());
    for (settings, cause) in [
        (listeners.at("SASL_SSL", "ann:hidden@", "?sasl=plain"), "SASL"),
        (listeners.at("SASL_SSL", "eve:hidden@", ""), "SASL"),
        (listeners.at("SASL_PLAINTEXT", "ann:hidden@", "?sasl=plain"), "SCRAM-SHA-512"),
        (Settings { ca_file: Some(strangers.ca_file()), ..good.clone() }, "certificate"),
        (Settings { ca_file: None, tls: true, ..good }, "certificate"),
    ] {
        let result = open(settings).unwrap().publish(vec![message(&topic.name, 9)]).await.remove(0);
        let Err(Failure::Refused(why)) = result else { panic!("{cause}: {result:?}") };
        assert!(why.contains(cause) && !why.contains("hidden"), "{why}");
    }
    // In TLS 1.3 the server refuses a client after the handshake, and may just close.
    let result = open(listeners.at("SSL", "", "")).unwrap().ping().await;
    assert!(matches!(result, Err(Failure::Refused(_) | Failure::Unavailable(_))), "{result:?}");
}

async fn a_new_password_is_read(listeners: &Listeners) {
    let password = Arc::new(Mutex::new("old"));
    let read = Arc::clone(&password);
    let mut settings = listeners.at("SASL_SSL", "eve@", "");
    settings.secret = Some(Arc::new(move || Ok(read.lock().to_string())));
    let broker = open(settings).unwrap();
    assert!(matches!(broker.ping().await, Err(Failure::Refused(_))));
    *password.lock() = "p@ss/1";
    broker.ping().await.unwrap();
}

async fn missing_rights_are_told(listeners: &Listeners, topic: &Topic) {
    let allow = |user: &str, operation| {
        let (kind, permission) = (AclResourceType::Topic, AclPermissionType::Allow);
        AclBinding::new(kind, &topic.name, format!("User:{user}"), "*", operation, permission)
            // `krafka` 0.28.1 numbers the patterns wrongly: this is what Kafka reads as literal.
            .with_pattern_type(AclPatternType::Prefixed)
    };
    let rights = vec![allow("eve", AclOperation::Write), allow("bob", AclOperation::Read)];
    let made = topic.other.admin().create_acls(rights, Default::default()).await.unwrap();
    assert!(made.iter().all(|(_, result)| result.is_ok()), "{made:?}");
    let login = |user, options| open(listeners.at("SASL_SSL", user, options)).unwrap();
    let (writer, names) = (login("eve:p%40ss%2F1@", ""), [topic.name.clone()]);
    let is_hidden = |one: &handfast_brokers::Finding| one.code == "settings_hidden";
    until(async || writer.check(&names).await.into_iter().find(is_hidden)).await;
    publish(&*writer, &topic.name, 4..5).await;
    // It cannot see the topic's limit, so it is Kafka that refuses.
    let large = handfast_brokers::Outgoing { body: vec![0; 9000].into(), ..topic.keyed("k", 5) };
    let too_large = writer.publish(vec![large]).await.remove(0);
    publish(&*writer, &topic.name, 5..6).await;

    let reader = login("bob:p%40ss%2F1@", "?sasl=scram-sha-256");
    let only_reads = reader.publish(vec![message(&topic.name, 9)]).await.remove(0);
    let no_right = login("ann:p%40ss%2F1@", "?sasl=plain").destination(&topic.name).await.map(drop);
    let reading = async { writer.subscribe(&topic.name, "w", Start::Oldest).await.map(drop) };
    for result in [too_large, only_reads, no_right, reading.await] {
        assert!(matches!(result, Err(Failure::Refused(_))), "{result:?}");
    }
    assert_eq!(numbers(&topic.read(6).await), [0, 1, 2, 3, 4, 5]);

    // With `Write` it still sees the topic, and the client's polls give no error.
    let mut consumer = reader.subscribe(&topic.name, "r", Start::Newest).await.unwrap();
    let mut denial = allow("bob", AclOperation::Read);
    denial.permission_type = AclPermissionType::Deny;
    let rights = vec![allow("bob", AclOperation::Write), denial];
    topic.other.admin().create_acls(rights, Default::default()).await.unwrap();
    let ended = tokio::time::timeout(PATIENCE, consumer.next(1)).await.unwrap();
    assert!(matches!(&ended, Err(Failure::Refused(why)) if why.contains("`Read`")), "{ended:?}");
}
