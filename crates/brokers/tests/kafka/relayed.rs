//! Kafka behind a relay that delays requests, or hides those that managed services lack.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use handfast_brokers::{Broker, Failure, Level, Settings, Start, open};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::{mpsc, oneshot},
};

use super::Topic;
use crate::support::{numbers, publish, take, unique, until};

const PRODUCE: i16 = 0;
const API_VERSIONS: i16 = 18;
/// `DescribeConfigs`, `DescribeCluster` and `DescribeTopicPartitions`.
const ADMINISTRATION: [i16; 3] = [32, 60, 75];

/// Lets a delayed request go on, and is told when the broker has answered it.
type Release = oneshot::Sender<oneshot::Sender<()>>;

struct Relay {
    ports: [u16; 2],
    hidden: &'static [i16],
    delays_next_produce: AtomicBool,
    delayed: mpsc::UnboundedSender<Release>,
}

impl Relay {
    /// An adapter that reaches the topic's broker only through a new relay.
    async fn before(
        topic: &Topic,
        hidden: &'static [i16],
    ) -> (Arc<dyn Broker>, Arc<Self>, mpsc::UnboundedReceiver<Release>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own = listener.local_addr().unwrap().port();
        let ports = [topic.settings.url.rsplit_once(':').unwrap().1.parse().unwrap(), own];
        let (delayed, releases) = mpsc::unbounded_channel();
        let relay = Arc::new(Self { ports, hidden, delays_next_produce: false.into(), delayed });
        let serving = Arc::clone(&relay);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&serving).serve(client));
            }
        });
        let url = format!("kafka://127.0.0.1:{own}");
        (open(Settings { url, ..topic.settings.clone() }).unwrap(), relay, releases)
    }

    async fn serve(self: Arc<Self>, mut client: TcpStream) -> std::io::Result<()> {
        let mut server = TcpStream::connect(("127.0.0.1", self.ports[0])).await?;
        loop {
            let request = read_frame(&mut client).await?;
            let key = i16::from_be_bytes([request[4], request[5]]);
            assert!(!self.hidden.contains(&key), "the request {key} was sent");
            let mut answered = None;
            if key == PRODUCE && self.delays_next_produce.swap(false, SeqCst) {
                let (release, released) = oneshot::channel();
                self.delayed.send(release).unwrap();
                answered = released.await.ok();
            }
            server.write_all(&request).await?;
            let mut answer = read_frame(&mut server).await?;
            answered.map(|it| it.send(()));
            self.rewrite(key, &mut answer);
            client.write_all(&answer).await?;
        }
    }

    fn rewrite(&self, key: i16, answer: &mut [u8]) {
        if key == API_VERSIONS {
            // After length, id, error and count, each request has a key, two versions and no tags.
            let count = usize::from(answer[10]).saturating_sub(1);
            for entry in answer[11..].as_chunks_mut::<7>().0.iter_mut().take(count) {
                if self.hidden.contains(&i16::from_be_bytes([entry[0], entry[1]])) {
                    entry[0] = 0x70;
                }
            }
        }
        let [theirs, ours] =
            self.ports.map(|port| [&b"127.0.0.1\0\0"[..], &port.to_be_bytes()].concat());
        while let Some(at) = answer.windows(theirs.len()).position(|bytes| bytes == theirs) {
            answer[at..at + ours.len()].copy_from_slice(&ours);
        }
    }
}

async fn read_frame(from: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let length = from.read_u32().await?;
    let mut frame = length.to_be_bytes().to_vec();
    frame.resize(4 + length as usize, 0);
    from.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}

#[tokio::test]
async fn a_server_without_the_requests_of_administrators_is_healthy_and_works() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    let (broker, ..) = Relay::before(&topic, &ADMINISTRATION).await;
    assert_eq!(broker.ping().await, Ok(()));
    let found = broker.check(std::slice::from_ref(&topic.name)).await;
    assert!(found.iter().all(|one| one.level < Level::Error), "{found:?}");
    assert!(found.iter().any(|one| one.code == "settings_hidden"), "{found:?}");
    publish(&*broker, &topic.name, 0..3).await;
    let mut consumer = broker.subscribe(&topic.name, &unique("c"), Start::Oldest).await.unwrap();
    assert_eq!(numbers(&take(&mut *consumer, 3).await), [0, 1, 2]);
    assert_eq!(consumer.acknowledge().await, Ok(()));
}

#[tokio::test]
async fn a_request_that_arrives_after_its_call_has_timed_out_overtakes_nothing() {
    let Some(mut topic) = Topic::shared(1, &[]).await else { return };
    topic.settings.timeout = Duration::from_secs(3);
    let (broker, relay, mut delayed) = Relay::before(&topic, &[]).await;
    let stored = async |number| {
        until(async || broker.publish(vec![topic.keyed("k", number)]).await.remove(0).ok()).await;
    };
    stored(0).await;
    relay.delays_next_produce.store(true, SeqCst);
    until(async || {
        let result = broker.publish(vec![topic.keyed("k", 1)]).await.remove(0);
        matches!(result, Err(Failure::Unknown(_))).then_some(())
    })
    .await;
    stored(1).await;
    stored(2).await;
    let (answered, is_answered) = oneshot::channel();
    delayed.recv().await.unwrap().send(answered).unwrap();
    is_answered.await.unwrap();
    stored(3).await;
    assert_eq!(numbers(&topic.read(4).await), [0, 1, 2, 3]);
}

#[tokio::test]
async fn the_key_of_a_dropped_call_waits_for_its_answer_and_other_keys_do_not() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    let (broker, relay, mut delayed) = Relay::before(&topic, &[]).await;
    relay.delays_next_produce.store(true, SeqCst);
    let release = tokio::select! {
        results = broker.publish(vec![topic.keyed("k", 1)]) => panic!("{results:?}"),
        release = delayed.recv() => release.unwrap(),
    };
    let results = broker.publish(vec![topic.keyed("k", 2), topic.keyed("other", 0)]).await;
    assert!(matches!(results[..], [Err(Failure::Unavailable(_)), Ok(())]), "{results:?}");
    release.send(oneshot::channel().0).unwrap();
    for number in [1, 2] {
        until(async || broker.publish(vec![topic.keyed("k", number)]).await.remove(0).ok()).await;
    }
    assert_eq!(numbers(&topic.read(3).await), [0, 1, 2]);
}
