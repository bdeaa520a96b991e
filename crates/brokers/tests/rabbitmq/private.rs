//! All that needs a RabbitMQ of its own. It is one test, because a start takes seconds.

use std::{process::Command, sync::Arc};

use handfast_brokers::{Broker, Failure, Outgoing, Settings, Start, open};
use xtask::{
    process::output,
    servers::{RABBITMQ, Server},
};

use super::{Both, is_refused};
use crate::support::{Certificates, PATIENCE, message, numbers, private, publish, take, until};

const SETTINGS: &str = "
listeners.ssl.1 = 127.0.0.1:0
ssl_options.cacertfile = {directory}/ca.pem
ssl_options.certfile = {directory}/server.pem
ssl_options.keyfile = {directory}/server.key
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = true
ssl_cert_login_from = common_name
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
max_message_size = 4096
";

/// Writes the list of quorum queues to disk, which RabbitMQ does only later, so that a kill loses a
/// new queue. Makes channels look for late acknowledgements often. Makes the user `client`, which
/// may write only to queues. Gives the port of TLS.
const PREPARE: &str = r#"
[dets:sync(Table) || Table <- dets:all()],
ok = application:set_env(rabbit, channel_tick_interval, 100),
ok = rabbit_auth_backend_internal:add_user(<<"client">>, <<"p@ss/word">>, <<"test">>),
ok = rabbit_auth_backend_internal:set_permissions(
    <<"client">>, <<"/">>, <<"^$">>, <<"^amq.default$">>, <<".*">>, <<"test">>),
hd([maps:get(port, I) || I <- maps:values(ranch:info()), maps:get(transport, I) == ranch_ssl]).
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_logins_limits_alarms_and_a_restart() {
    let certificates = Certificates::new();
    let Some(mut server) = private(&RABBITMQ, certificates.files(SETTINGS)) else { return };
    let settings = Settings { timeout: PATIENCE / 2, ..Settings::new(&server.url) };
    let both = Both::at(settings.clone()).await;
    let broker = &*both.broker;
    for queue in ["orders", "sizes", "probes", "kept"] {
        broker.create(queue).await.unwrap();
    }
    let tls_port = evaluate(&server, PREPARE);

    tls_checks_both_sides(&certificates, &tls_port).await;
    the_login_and_its_rights_count(&settings).await;
    a_lower_limit_is_learned(broker).await;
    a_message_that_is_held_too_long_comes_again(&both).await;
    an_alarm_stops_publishers_but_not_consumers(&server, broker).await;
    what_was_confirmed_survives_a_kill(&mut server, broker).await;
    broker.close().await;
}

/// Evaluates Erlang in the server.
fn evaluate(server: &Server, expression: &str) -> String {
    let mut command = Command::new("sh");
    command.current_dir(server.directory()).args(["ctl", "eval", expression]);
    output(&mut command).unwrap().trim().into()
}

async fn ping(settings: Settings) -> Result<(), Failure> {
    open(settings).unwrap().ping().await
}

async fn tls_checks_both_sides(certificates: &Certificates, port: &str) {
    let good = Settings {
        ca_file: Some(certificates.ca_file()),
        client_tls: Some(certificates.client_tls()),
        timeout: PATIENCE / 2,
        ..Settings::new(&format!("amqps://guest:guest@127.0.0.1:{port}"))
    };
    publish(&*open(good.clone()).unwrap(), "orders", 0..1).await;
    let url = format!("amqps://127.0.0.1:{port}?auth_mechanism=external");
    let by_certificate = open(Settings { url, ..good.clone() }).unwrap();
    let results = by_certificate.publish(vec![message("amq.topic/key", 0)]).await;
    assert!(is_refused(&results[0], "user 'client'"), "{results:?}");

    let stranger = ping(Settings { ca_file: None, ..good.clone() }).await;
    assert!(matches!(&stranger, Err(why) if why.to_string().contains("UnknownIssuer")));
    let nameless = ping(Settings { client_tls: None, ..good }).await;
    assert!(matches!(nameless, Err(Failure::Unavailable(_))), "{nameless:?}");
}

async fn the_login_and_its_rights_count(guest: &Settings) {
    let with =
        |login: &str| Settings { url: guest.url.replace("guest:guest", login), ..guest.clone() };
    let wrong = ping(with("client:hidden")).await;
    assert!(is_refused(&wrong, "Login was refused") && !is_refused(&wrong, "hidden"), "{wrong:?}");
    let elsewhere = ping(Settings { url: format!("{}/other", guest.url), ..guest.clone() }).await;
    assert!(is_refused(&elsewhere, "vhost other"), "{elsewhere:?}");
    let secret = Arc::new(|| Ok("p@ss/word".into()));
    assert_eq!(ping(Settings { secret: Some(secret), ..with("client:hidden") }).await, Ok(()));

    let client = open(with("client:p%40ss%2Fword")).unwrap();
    let results = client.publish(vec![message("amq.topic/key", 0), message("orders", 1)]).await;
    assert!(is_refused(&results[0], "ACCESS_REFUSED") && results[1].is_ok(), "{results:?}");
    assert!(client.destination("orders").await.is_ok());
    let found = client.check(&["orders".into()]).await;
    assert_eq!(found.last().unwrap().code, "queue_not_seen", "{found:?}");
}

async fn a_lower_limit_is_learned(broker: &dyn Broker) {
    let large = Outgoing { body: vec![0; 5000].into(), ..message("sizes", 0) };
    let both = vec![large, message("sizes", 1)];
    let results = broker.publish(both.clone()).await;
    let is_right = matches!(results[..], [Err(Failure::Refused(_)), Err(Failure::Unknown(_))]);
    assert!(is_right, "{results:?}");
    assert_eq!(broker.destination("sizes").await, Ok(4096));
    let results = broker.publish(both).await;
    assert!(is_refused(&results[0], "4096") && results[1].is_ok(), "{results:?}");
}

async fn an_alarm_stops_publishers_but_not_consumers(server: &Server, broker: &dyn Broker) {
    evaluate(server, "rabbit_alarm:set_alarm({{resource_limit, disk, node()}, []}).");
    // The broker tells a connection only when it publishes, and may still take that message.
    let first = until(async || broker.publish(vec![message("probes", 0)]).await.remove(0).err());
    let first = first.await;
    assert!(first.to_string().contains("blocks"), "{first:?}");
    let later = broker.publish(vec![message("orders", 2)]).await.remove(0);
    for result in [later, broker.ping().await] {
        let is_down = matches!(&result, Err(Failure::Unavailable(why)) if why.contains("blocks"));
        assert!(is_down, "{result:?}");
    }
    let mut consumer = broker.subscribe("orders", "c", Start::Oldest).await.unwrap();
    assert_eq!(numbers(&take(&mut *consumer, 2).await), [0, 1]);
    consumer.acknowledge().await.unwrap();

    evaluate(server, "rabbit_alarm:clear_alarm({resource_limit, disk, node()}).");
    until(async || broker.ping().await.ok()).await;
    publish(broker, "orders", 3..4).await;
    assert_eq!(numbers(&take(&mut *consumer, 1).await), [3]);
}

async fn a_message_that_is_held_too_long_comes_again(both: &Both) {
    let queue = both.queue("consumer-timeout=1").await;
    publish(&*both.broker, &queue, 0..1).await;
    let mut consumer = both.broker.subscribe(&queue, "c", Start::Oldest).await.unwrap();
    let failure = until(async || consumer.next(1).await.err()).await;
    assert!(
        matches!(&failure, Failure::Unavailable(why) if why.contains("timed out")),
        "{failure}"
    );
    until(async || (both.waiting(&queue).await == 1).then_some(())).await;
}

async fn what_was_confirmed_survives_a_kill(server: &mut Server, broker: &dyn Broker) {
    publish(broker, "kept", 0..10).await;
    let mut consumer = broker.subscribe("kept", "c", Start::Oldest).await.unwrap();
    take(&mut *consumer, 10).await;

    server.crash().unwrap();
    let results = broker.publish(vec![message("kept", 10)]).await;
    let may_repeat = matches!(results[..], [Err(Failure::Unavailable(_) | Failure::Unknown(_))]);
    assert!(may_repeat, "{results:?}");
    assert!(matches!(consumer.acknowledge().await, Err(Failure::Unknown(_))));
    assert!(matches!(consumer.next(1).await, Err(Failure::Unavailable(_))));
    server.restart().unwrap();

    until(async || broker.publish(vec![message("kept", 10)]).await.remove(0).ok()).await;
    let mut consumer = broker.subscribe("kept", "c", Start::Oldest).await.unwrap();
    let mut got = numbers(&take(&mut *consumer, 11).await);
    got.sort_unstable();
    assert_eq!(got, (0..11).collect::<Vec<_>>());
}
