//! Connections to a cluster, and what they know of its topics.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use krafka::{
    CloseOptions, KrafkaError,
    admin::{
        AdminClient, ConfigResource, ListConsumerGroupOffsetsOptions, ListOffsetsOptions,
        OffsetSpec, TopicDescription,
    },
    auth::{AuthConfig, TlsConfig},
    consumer::TopicPartition,
    error::ErrorCode,
    producer::{Acks, Producer},
};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Failure, Settings, address::Address, tls};

/// Kafka's default for `max.message.bytes`, taken if the user may not read the topic's.
const USUAL_BYTES: usize = 1_048_588;
/// Half of a producer's buffer.
const MOST_BYTES: usize = 16 << 20;
/// The largest batch of several messages.
const BATCH_BYTES: usize = 256 << 10;
/// How long what is known of a topic is trusted.
const FRESH: Duration = Duration::from_secs(5);

type Sasl = fn(String, String) -> AuthConfig;

/// How to reach the brokers.
pub(super) struct Cluster {
    settings: Settings,
    address: Address,
    sasl: Sasl,
}

impl Cluster {
    pub fn new(settings: Settings) -> Result<Self, String> {
        let address = Address::parse(&settings.url, 9092)?;
        if !address.path.is_empty() {
            return Err("a Kafka address has no path: name the topic in `to` or `from`".into());
        }
        let mut sasl: Sasl = AuthConfig::sasl_scram_sha512;
        for (name, value) in &address.options {
            sasl = match (name.as_str(), value.to_ascii_lowercase().as_str()) {
                ("sasl", "plain") => AuthConfig::sasl_plain,
                ("sasl", "scram-sha-256") => AuthConfig::sasl_scram_sha256,
                ("sasl", "scram-sha-512") => AuthConfig::sasl_scram_sha512,
                _ => {
                    return Err("the only option of a Kafka address is `sasl`, with `plain`, \
                                `scram-sha-256` or `scram-sha-512`"
                        .into());
                }
            };
        }
        let has_secret = settings.secret.is_some() || address.secret(&settings)?.is_some();
        if address.user.is_none() && (has_secret || !address.options.is_empty()) {
            return Err("SASL needs a user: write the address as `kafka://USER@HOST`".into());
        }
        if address.user.is_some() && !has_secret {
            return Err("the address has a user but no password: give one as the secret".into());
        }
        if tls::is_wanted(&settings) {
            tls::config(&settings)?;
        }
        Ok(Self { settings, address, sasl })
    }

    pub fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    /// Opens connections of their own, with the secret and certificates as they are now.
    pub async fn connect(&self) -> Result<Link, Failure> {
        let timeout = self.timeout();
        let kafka = krafka::Kafka::builder(self.address.hosts.join(","))
            .client_id("handfast")
            .security(self.security()?)
            // Leaves time for another host if one is silent.
            .connect_timeout(timeout / 2)
            .request_timeout(timeout)
            .allow_auto_create_topics(false)
            .connect()
            .await
            .map_err(|error| failure(&error))?;
        Ok(Link {
            admin: kafka.admin().default_api_timeout(timeout).metrics_push(false),
            kafka,
            timeout,
            topics: Mutex::default(),
            producers: Mutex::default(),
            has_ended: AtomicBool::new(false),
        })
    }

    fn security(&self) -> Result<AuthConfig, Failure> {
        let Self { settings, address, sasl } = self;
        let login = match &address.user {
            None => AuthConfig::plaintext(),
            Some(user) => match address.secret(settings).map_err(Failure::Unavailable)? {
                Some(password) => sasl(user.clone(), password),
                None => return Err(Failure::Refused("Kafka's user has no password".into())),
            },
        };
        if !tls::is_wanted(settings) {
            return Ok(login);
        }
        let mut tls = TlsConfig::new();
        if let Some(authorities) = &settings.ca_file {
            tls = tls.with_ca_cert(authorities.to_string_lossy());
        }
        if let Some((certificate, key)) = &settings.client_tls {
            tls = tls.with_client_cert(certificate.to_string_lossy(), key.to_string_lossy());
        }
        Ok(login.with_tls(tls))
    }
}

/// Connections to the brokers. After a failure it is ended and replaced, so that nothing old is
/// sent later, and the secret is read again.
pub(super) struct Link {
    pub kafka: krafka::Kafka,
    pub admin: AdminClient,
    pub timeout: Duration,
    topics: Mutex<HashMap<String, Topic>>,
    /// By the size of their batches. `krafka` splits a batch that is too large only twice, and then
    /// fails its messages, so a topic with a low limit needs small batches.
    producers: Mutex<HashMap<usize, Arc<Producer>>>,
    has_ended: AtomicBool,
}

/// By the number of the partition.
pub(super) type Offsets = BTreeMap<i32, i64>;

/// What publishing needs to know of a topic.
#[derive(Clone, Copy)]
pub(super) struct Topic {
    pub most_bytes: usize,
    pub is_compacted: bool,
    partitions: usize,
    seen: Instant,
}

impl Link {
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::SeqCst)
    }

    /// Fails the messages that are not acknowledged yet, and sends no more.
    pub async fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        let producers = std::mem::take(&mut *self.producers.lock());
        for producer in producers.into_values() {
            // An error says that messages were left, which their publishers hear.
            let _ = producer.close_with(CloseOptions::new().timeout(Duration::ZERO)).await;
        }
    }

    /// As [`failure`]. After a login that failed, the next call makes a new link.
    pub fn failure(&self, error: &KrafkaError) -> Failure {
        if error.is_fatal() {
            self.has_ended.store(true, Ordering::SeqCst);
        }
        match failure(error) {
            // It could log in once. Only a new link, with the secret of now, can tell.
            Failure::Refused(text) if matches!(error, KrafkaError::Auth { .. }) => {
                Failure::Unavailable(text)
            }
            other => other,
        }
    }

    /// The ids of the brokers that are up.
    pub async fn brokers(&self) -> Result<Vec<i32>, Failure> {
        let cluster = self.admin.describe_cluster(Default::default()).await;
        let brokers = cluster.map_err(|error| self.failure(&error))?.brokers;
        match brokers.is_empty() {
            true => Err(Failure::Unavailable("Kafka has no broker that takes messages".into())),
            false => Ok(brokers.iter().map(|broker| broker.id).collect()),
        }
    }

    pub async fn describe(&self, topic: &str) -> Result<TopicDescription, Failure> {
        check_topic(topic)?;
        let described = only(self.admin.describe_topics([topic], Default::default()).await);
        described.map_err(|error| match code(&error) {
            Some(ErrorCode::UnknownTopicOrPartition) => {
                Failure::Refused(format!("Kafka has no topic `{topic}`"))
            }
            Some(ErrorCode::TopicAuthorizationFailed) => {
                Failure::Refused(format!("Kafka's user has no right to the topic `{topic}`"))
            }
            _ => self.failure(&error),
        })
    }

    /// An offset of each of these partitions of one topic.
    pub async fn offsets(
        &self,
        partitions: &[TopicPartition],
        which: OffsetSpec,
    ) -> Result<Offsets, Failure> {
        let places: Vec<_> = partitions.iter().map(|at| (at.clone(), which)).collect();
        let listed = all(self.admin.list_offsets(places, ListOffsetsOptions::default()).await);
        let listed = listed.map_err(|error| failure(&error))?.into_iter();
        Ok(listed.map(|(at, listed)| (at.partition, listed.offset)).collect())
    }

    /// The offsets that a group has committed in these partitions of one topic.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
        group: &str,
    ) -> Result<Offsets, Failure> {
        let asked = ListConsumerGroupOffsetsOptions::default().partitions(partitions.to_vec());
        let listed = all(self.admin.list_consumer_group_offsets(group, asked).await);
        let listed = listed.map_err(|error| failure(&error))?.into_iter();
        Ok(listed.filter_map(|(at, listed)| Some((at.partition, listed.offset?))).collect())
    }

    /// The settings of a topic or broker; `None` if the user may not read them.
    pub async fn settings(
        &self,
        of: ConfigResource,
    ) -> Result<Option<HashMap<String, String>>, Failure> {
        use ErrorCode::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
        match only(self.admin.describe_configs([of], Default::default()).await) {
            Ok(all) => {
                Ok(Some(all.into_iter().filter_map(|one| Some((one.name, one.value?))).collect()))
            }
            Err(error) => match code(&error) {
                Some(TopicAuthorizationFailed | ClusterAuthorizationFailed) => Ok(None),
                _ => Err(self.failure(&error)),
            },
        }
    }

    pub async fn topic(&self, name: &str) -> Result<Topic, Failure> {
        let is_fresh = |topic: &Topic| topic.seen.elapsed() < FRESH;
        if let Some(topic) = self.topics.lock().get(name).copied().filter(is_fresh) {
            return Ok(topic);
        }
        let partitions = self.describe(name).await?.partitions.len();
        let settings = self.settings(ConfigResource::topic(name)).await?;
        let is_compacted = settings.as_ref().is_some_and(is_compacted);
        let limit = settings.and_then(|all| all.get("max.message.bytes")?.parse().ok());
        let most_bytes = limit.unwrap_or(USUAL_BYTES).min(MOST_BYTES);
        let topic = Topic { most_bytes, is_compacted, partitions, seen: Instant::now() };
        let mut topics = self.topics.lock();
        topics.retain(|_, topic| is_fresh(topic));
        topics.insert(name.into(), topic);
        Ok(topic)
    }

    /// The producer for a topic, and what the topic takes.
    pub async fn producer(&self, name: &str) -> Result<(Arc<Producer>, Topic), Failure> {
        let topic = self.topic(name).await?;
        let batch_bytes = 1 << topic.most_bytes.clamp(1, BATCH_BYTES).ilog2();
        let known = self.producers.lock().get(&batch_bytes).cloned();
        let producer = match known {
            Some(producer) => producer,
            None => self.add_producer(batch_bytes).await?,
        };
        // Keys follow added partitions now, and not when the producer happens to hear of them.
        let routed = producer.partitions_for(name).await.map_err(|error| self.failure(&error))?;
        if routed.len() != topic.partitions {
            self.topics.lock().remove(name);
            self.kafka.rebootstrap().await;
        }
        Ok((producer, topic))
    }

    async fn add_producer(&self, batch_bytes: usize) -> Result<Arc<Producer>, Failure> {
        let producer = (self.kafka.producer())
            .acks(Acks::All)
            .idempotent(true)
            .batch_size(batch_bytes)
            // Messages gather while the batch before them is on its way.
            .linger(Duration::ZERO)
            // The caller's deadline comes first. Else a batch could expire, and the next be sent.
            .delivery_timeout(self.timeout * 2)
            .max_block(self.timeout * 2)
            .metrics_push(false);
        let new = Arc::new(producer.build().await.map_err(|error| self.failure(&error))?);
        let first = {
            let mut producers = self.producers.lock();
            let entry = (!self.has_ended()).then(|| producers.entry(batch_bytes));
            entry.map(|entry| Arc::clone(entry.or_insert_with(|| Arc::clone(&new))))
        };
        if !first.as_ref().is_some_and(|first| Arc::ptr_eq(first, &new)) {
            // It has sent nothing.
            let _ = new.close().await;
        }
        first.ok_or_else(super::closed)
    }
}

pub(super) fn partitions(topic: &TopicDescription) -> Vec<TopicPartition> {
    topic.partitions.iter().map(|one| TopicPartition::new(&topic.name, one.partition)).collect()
}

/// The answer to a question about one thing.
pub(super) fn only<K, T>(
    answers: krafka::Result<HashMap<K, krafka::Result<T>>>,
) -> krafka::Result<T> {
    let missing = || Err(io::Error::other("the answer is empty").into());
    answers?.into_values().next().unwrap_or_else(missing)
}

/// The answers to a question about several partitions.
pub(super) fn all<T>(
    answers: krafka::Result<HashMap<TopicPartition, krafka::Result<T>>>,
) -> krafka::Result<Vec<(TopicPartition, T)>> {
    answers?.into_iter().map(|(partition, answer)| Ok((partition, answer?))).collect()
}

/// Whether a topic with these settings keeps only the last message of each key.
pub(super) fn is_compacted(settings: &HashMap<String, String>) -> bool {
    settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

pub(super) fn check_topic(topic: &str) -> Result<(), Failure> {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if !(1..=249).contains(&topic.len()) || !topic.chars().all(is_in_name) {
        return Err(Failure::Refused(format!(
            "`{topic}` is no name of a topic: use 1 to 249 letters, digits, `.`, `_` or `-`"
        )));
    }
    Ok(())
}

pub(super) fn code(error: &KrafkaError) -> Option<ErrorCode> {
    match error {
        KrafkaError::Broker { code, .. } => Some(*code),
        _ => None,
    }
}

/// The failure of a call that has stored no message.
pub(super) fn failure(error: &KrafkaError) -> Failure {
    use ErrorCode as Code;
    let is_lasting = match error {
        KrafkaError::Auth { .. } | KrafkaError::Config { .. } => true,
        KrafkaError::Broker { code, .. } => matches!(
            code,
            Code::TopicAuthorizationFailed
                | Code::GroupAuthorizationFailed
                | Code::ClusterAuthorizationFailed
                | Code::SaslAuthenticationFailed
                | Code::MessageTooLarge
                | Code::RecordListTooLarge
                | Code::InvalidRecord
                | Code::InvalidTopic
                | Code::InvalidGroupId
                | Code::InvalidSessionTimeout
                | Code::InconsistentGroupProtocol
                | Code::PolicyViolation
        ),
        _ => false,
    };
    let text = format!("Kafka: {error}");
    if is_lasting { Failure::Refused(text) } else { Failure::Unavailable(text) }
}
