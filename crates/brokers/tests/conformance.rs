//! What every adapter promises, checked in the same way on each broker.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::select_all};
use handfast_brokers::{Broker, Consumer, Failure, Level, Outgoing, Settings, Start, open};
use tokio::time::timeout;
use xtask::servers::Server;

use crate::support::{PATIENCE, message, numbers, publish, take, unique, until};

/// Makes the tests for the shared server of a kind.
macro_rules! suite {
    ($kind:expr) => {
        mod conformance {
            #[allow(unused_imports, reason = "the kind may be given by its whole path")]
            use super::*;

            crate::conformance::suite!($kind;
                a_message_arrives_as_it_was_sent
                messages_with_one_key_keep_their_order
                a_missing_destination_is_refused_and_not_created
                the_stated_size_fits_and_a_larger_message_is_refused
                what_was_not_acknowledged_comes_again_and_nothing_else
                a_wait_that_is_given_up_loses_nothing
                consumers_with_one_name_share_and_take_over
                the_start_counts_only_the_first_time
                a_broker_that_is_down_is_unavailable
                a_sound_destination_has_no_error
            );
        }
    };
    ($kind:expr; $($test:ident)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() {
            let Some(settings) = crate::support::shared(&$kind) else { return };
            let place = crate::conformance::Place::new(settings).await;
            crate::conformance::$test(&place).await;
            place.broker.close().await;
        }
    )*};
}
pub(crate) use suite;

/// A new destination, and a name for its consumers.
pub struct Place {
    pub broker: Arc<dyn Broker>,
    settings: Settings,
    to: String,
    name: String,
}

impl Place {
    pub async fn new(settings: Settings) -> Self {
        let (broker, to) = (open(settings.clone()).unwrap(), unique("t"));
        broker.create(&to).await.unwrap();
        Self { broker, settings, to, name: unique("c") }
    }

    async fn subscribe(&self, start: Start) -> Box<dyn Consumer> {
        self.broker.subscribe(&self.to, &self.name, start).await.unwrap()
    }

    async fn publish(&self, numbers: std::ops::Range<usize>) {
        publish(&*self.broker, &self.to, numbers).await;
    }
}

pub async fn a_message_arrives_as_it_was_sent(place: &Place) {
    let sent = Outgoing {
        key: Some("Zoë 7".into()),
        headers: vec![("Handfast-Call".into(), "do".into()), ("note".into(), "é: a, b".into())],
        body: (0..=255).collect::<Vec<u8>>().into(),
        ..message(&place.to, 0)
    };
    let bare = Outgoing { key: None, body: Vec::new().into(), ..message(&place.to, 1) };
    let mut consumer = place.subscribe(Start::Oldest).await;
    for sent in [sent, bare] {
        assert_eq!(place.broker.publish(vec![sent.clone()]).await, [Ok(())]);
        let got = take(&mut *consumer, 1).await.remove(0);
        assert_eq!((got.id.as_ref(), &got.key, &got.body), (Some(&sent.id), &sent.key, &sent.body));
        assert_eq!(got.content_type, Some(sent.content_type));
        for (name, value) in &sent.headers {
            assert_eq!(got.header(name), Some(value.as_str()));
        }
        consumer.acknowledge().await.unwrap();
    }
    assert_eq!(place.broker.publish(Vec::new()).await, []);
}

pub async fn messages_with_one_key_keep_their_order(place: &Place) {
    let keyed = |n: usize| Outgoing { key: Some(format!("k{}", n % 3)), ..message(&place.to, n) };
    assert_eq!(place.broker.publish((0..600).map(keyed).collect()).await, vec![Ok(()); 600]);
    let mut consumer = place.subscribe(Start::Oldest).await;
    let mut got = Vec::new();
    for _ in 0..6 {
        got.extend(numbers(&take(&mut *consumer, 100).await));
        consumer.acknowledge().await.unwrap();
    }
    for key in 0..3 {
        let of_key: Vec<_> = got.iter().copied().filter(|n| n % 3 == key).collect();
        assert_eq!(of_key, (key..600).step_by(3).collect::<Vec<_>>());
    }
}

pub async fn a_missing_destination_is_refused_and_not_created(place: &Place) {
    let (broker, missing) = (&place.broker, unique("missing"));
    let results = broker.publish(vec![message(&place.to, 0), message(&missing, 1)]).await;
    assert!(matches!(results[..], [Ok(()), Err(Failure::Refused(_))]), "{results:?}");
    let size = broker.destination(&missing).await;
    assert!(matches!(&size, Err(Failure::Refused(why)) if why.contains(&missing)), "{size:?}");
    let found = broker.check(std::slice::from_ref(&missing)).await;
    let error = found.iter().find(|finding| finding.level == Level::Error).unwrap();
    assert!(error.message.contains(&missing) && !error.cure.is_empty(), "{error:?}");
    place.publish(2..3).await;
    assert_eq!(numbers(&take(&mut *place.subscribe(Start::Oldest).await, 2).await), [0, 2]);
}

pub async fn the_stated_size_fits_and_a_larger_message_is_refused(place: &Place) {
    let most = place.broker.destination(&place.to).await.unwrap();
    let of_size = |number, size: usize| {
        let empty = Outgoing { body: Vec::new().into(), ..message(&place.to, number) };
        Outgoing { body: vec![b'x'; size - empty.size()].into(), ..empty }
    };
    let results = place.broker.publish(vec![of_size(0, most + 100_000)]).await;
    assert!(matches!(results[..], [Err(Failure::Refused(_))]), "{results:?}");
    let largest = of_size(1, most);
    assert_eq!(place.broker.publish(vec![largest.clone()]).await, [Ok(())]);
    let got = take(&mut *place.subscribe(Start::Oldest).await, 1).await;
    assert_eq!(got[0].body.len(), largest.body.len());
}

pub async fn what_was_not_acknowledged_comes_again_and_nothing_else(place: &Place) {
    place.publish(0..6).await;
    let mut consumer = place.subscribe(Start::Oldest).await;
    assert_eq!(numbers(&take(&mut *consumer, 2).await), [0, 1]);
    consumer.acknowledge().await.unwrap();
    let first = take(&mut *consumer, 2).await;
    assert_eq!(numbers(&first), [2, 3]);
    assert!(first[0].place.is_none() || first[0].place != first[1].place);
    drop(consumer);

    let mut again = take(&mut *place.subscribe(Start::Oldest).await, 4).await;
    again.sort_by(|a, b| a.body.cmp(&b.body));
    assert_eq!(numbers(&again), [2, 3, 4, 5]);
    for (first, again) in first.iter().zip(&again) {
        assert_eq!((&first.id, &first.place), (&again.id, &again.place));
    }
}

pub async fn a_wait_that_is_given_up_loses_nothing(place: &Place) {
    let mut consumer = place.subscribe(Start::Oldest).await;
    for round in 0..5 {
        assert!(consumer.next(10).now_or_never().is_none());
        assert!(timeout(Duration::from_millis(20), consumer.next(10)).await.is_err());
        place.publish(round * 2..round * 2 + 2).await;
        // A lower limit than that of the wait holds too.
        for number in round * 2..round * 2 + 2 {
            assert_eq!(numbers(&take(&mut *consumer, 1).await), [number]);
        }
        consumer.acknowledge().await.unwrap();
    }
}

pub async fn consumers_with_one_name_share_and_take_over(place: &Place) {
    let other = open(place.settings.clone()).unwrap();
    let first = place.subscribe(Start::Oldest).await;
    let second = other.subscribe(&place.to, &place.name, Start::Oldest).await.unwrap();
    let mut consumers = vec![first, second];
    let keyed = |n: usize| Outgoing { key: Some(n.to_string()), ..message(&place.to, n) };
    assert_eq!(place.broker.publish((0..40).map(keyed).collect()).await, vec![Ok(()); 40]);
    let mut done = BTreeSet::new();
    while done.len() < 40 {
        let waits = select_all(consumers.iter_mut().map(|consumer| consumer.next(5)));
        let (batch, at, _) = timeout(PATIENCE, waits).await.unwrap();
        if done.len() >= 10 && consumers.len() == 2 {
            // It leaves with its batch, which the other must get.
            consumers.remove(at);
            continue;
        }
        match batch {
            Ok(batch) if consumers[at].acknowledge().await.is_ok() => done.extend(numbers(&batch)),
            // A rebalance may fail a consumer. Its batch counts, as it may be acknowledged.
            batch => {
                done.extend(numbers(&batch.unwrap_or_default()));
                consumers.remove(at);
                consumers.push(place.subscribe(Start::Oldest).await);
            }
        }
    }
    assert_eq!(done, (0..40).collect());
    drop(consumers);
    other.close().await;
}

pub async fn the_start_counts_only_the_first_time(place: &Place) {
    place.publish(0..1).await;
    drop(place.subscribe(Start::Newest).await);
    place.publish(1..2).await;
    // A queue has no position: what it holds is for its consumers.
    let expected: &[usize] = if place.broker.kind() == "rabbitmq" { &[0, 1] } else { &[1] };
    let mut got = numbers(&take(&mut *place.subscribe(Start::Newest).await, expected.len()).await);
    got.sort_unstable();
    assert_eq!(got, expected);
}

pub async fn a_broker_that_is_down_is_unavailable(place: &Place) {
    // A port that is bound and not listened on stays ours, and refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let scheme = place.settings.url.split("://").next().unwrap();
    let url = format!("{scheme}://user:hidden@{}", socket.local_addr().unwrap());
    let broker = open(Settings { timeout: Duration::from_secs(1), ..Settings::new(&url) }).unwrap();
    let (mut published, size, consumer, ping, found) = tokio::join!(
        broker.publish(vec![message("t", 0)]),
        broker.destination("t"),
        broker.subscribe("t", "c", Start::Oldest),
        broker.ping(),
        broker.check(&[]),
    );
    for result in [published.remove(0), size.map(drop), consumer.map(drop), ping] {
        let is_right = matches!(&result, Err(Failure::Unavailable(why)) if !why.contains("hidden"));
        assert!(is_right, "{result:?}");
    }
    assert!(found.iter().any(|finding| finding.level == Level::Error), "{found:?}");
    assert!(!format!("{found:?}").contains("hidden"), "{found:?}");
    broker.close().await;
}

pub async fn a_sound_destination_has_no_error(place: &Place) {
    place.broker.ping().await.unwrap();
    place.publish(0..1).await;
    place.broker.create(&place.to).await.unwrap();
    let found = place.broker.check(std::slice::from_ref(&place.to)).await;
    assert!(found.iter().all(|finding| finding.level < Level::Error), "{found:?}");
    assert_eq!(numbers(&take(&mut *place.subscribe(Start::Oldest).await, 1).await), [0]);
}

/// Kills a private server and starts it again. What it acknowledged is still there, nothing is
/// acknowledged while it is down, and the same adapter goes on.
pub async fn survives_a_restart(server: &mut Server, settings: Settings) {
    let place = Place::new(settings).await;
    let Place { broker, to, name, .. } = &place;
    place.publish(0..10).await;
    let mut consumer = place.subscribe(Start::Oldest).await;
    assert_eq!(numbers(&take(&mut *consumer, 3).await), [0, 1, 2]);

    server.crash().unwrap();
    let results = broker.publish(vec![message(to, 10)]).await;
    let may_repeat = matches!(results[..], [Err(Failure::Unavailable(_) | Failure::Unknown(_))]);
    assert!(may_repeat, "{results:?}");
    drop(consumer);
    server.restart().unwrap();

    until(async || broker.publish(vec![message(to, 10)]).await.remove(0).ok()).await;
    let mut consumer = until(async || broker.subscribe(to, name, Start::Oldest).await.ok()).await;
    let mut got = BTreeSet::new();
    while got.len() < 11 {
        got.extend(numbers(&take(&mut *consumer, 1).await));
        consumer.acknowledge().await.unwrap();
    }
    assert_eq!(got, (0..11).collect());
    drop(consumer);
    broker.close().await;
}
