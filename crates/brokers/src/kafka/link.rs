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

use futures_util::future::join_all;
use krafka::{
    CloseOptions, KrafkaError, ProtocolErrorKind,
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

use super::{
    given_up::TRIED_FOR,
    topic::{ServerSettings, Topic},
};
use crate::{Failure, Settings, address::Address, tls};

/// The largest batch of several messages.
const BATCH_BYTES: usize = 256 << 10;
/// Azure drops a connection that is idle for four minutes, and tells neither side.
const IDLE_MAX: Duration = Duration::from_secs(180);
/// Most topics of which it is remembered that they take no messages.
const TROUBLED_MAX: usize = 100;

/// By topic, why one of its partitions takes no messages. It outlives a link.
type Troubles = Arc<Mutex<BTreeMap<String, String>>>;

type Sasl = fn(String, String) -> AuthConfig;

/// How to reach the brokers.
pub(super) struct Cluster {
    settings: Settings,
    address: Address,
    sasl: Sasl,
    troubles: Troubles,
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
        Ok(Self { settings, address, sasl, troubles: Arc::default() })
    }

    pub fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    /// Why one of the topics that were published to takes no messages.
    pub fn trouble(&self) -> Option<String> {
        self.troubles.lock().values().next().cloned()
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
            .connections_max_idle(Some(IDLE_MAX))
            .allow_auto_create_topics(false)
            .connect()
            .await
            .map_err(|error| failure(&error))?;
        Ok(Link {
            admin: kafka.admin().default_api_timeout(timeout).metrics_push(false),
            kafka,
            timeout,
            topics: Mutex::default(),
            troubles: Arc::clone(&self.troubles),
            producers: Mutex::default(),
            has_ended: AtomicBool::new(false),
        })
    }

    fn security(&self) -> Result<AuthConfig, Failure> {
        let Self { settings, address, sasl, .. } = self;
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

/// Connections to the brokers. After a failure it is ended and replaced, so that the secret is read
/// again, and new messages do not share a producer with given-up ones.
pub(super) struct Link {
    pub kafka: krafka::Kafka,
    pub admin: AdminClient,
    pub timeout: Duration,
    topics: Mutex<HashMap<String, Arc<Topic>>>,
    troubles: Troubles,
    /// By the size of their batches. `krafka` splits a batch that is too large only twice, and then
    /// fails its messages, so a topic with a low limit needs small batches.
    producers: Mutex<HashMap<usize, Arc<Producer>>>,
    has_ended: AtomicBool,
}

/// By the number of the partition.
pub(super) type Offsets = BTreeMap<i32, i64>;

impl Link {
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::SeqCst)
    }

    /// Lets later calls make a new link. Those that use this one go on.
    pub fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
    }

    /// Fails the messages that are not acknowledged yet, and sends no more.
    pub async fn close(&self) {
        self.end();
        let producers = std::mem::take(&mut *self.producers.lock());
        let at_once = || CloseOptions::new().timeout(Duration::ZERO);
        // An error says that messages were left, which their publishers hear.
        join_all(producers.values().map(|producer| producer.close_with(at_once()))).await;
    }

    /// As [`failure`]. After a login that failed, the next call makes a new link.
    pub fn failure(&self, error: &KrafkaError) -> Failure {
        if error.is_fatal() {
            self.end();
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
        let brokers = match self.admin.describe_cluster(Default::default()).await {
            Ok(cluster) => Ok(cluster.brokers.iter().map(|broker| broker.id).collect()),
            Err(error) if is_unsupported(&error) => self.brokers_of_metadata().await,
            Err(error) => Err(error),
        };
        let brokers: Vec<i32> = brokers.map_err(|error| self.failure(&error))?;
        if brokers.is_empty() {
            return Err(Failure::Unavailable("Kafka has no broker that takes messages".into()));
        }
        Ok(brokers)
    }

    /// Uses only the request `Metadata`, which every server has, but which also lists all topics.
    async fn brokers_of_metadata(&self) -> krafka::Result<Vec<i32>> {
        self.admin.list_topics(Default::default()).await?;
        let reader = self.kafka.consumer_without_group().metrics_push(false).build().await?;
        let known = reader.fetch_metadata(None).await;
        reader.close().await?;
        Ok(known?.brokers.iter().map(krafka::BrokerInfo::id).collect())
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
        if partitions.is_empty() {
            return Ok(Offsets::new());
        }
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

    /// The settings of a topic or broker; `None` if the user may not read them, or if the server,
    /// as some managed ones, does not tell them.
    pub async fn settings(&self, of: ConfigResource) -> Result<Option<ServerSettings>, Failure> {
        use ErrorCode::{ClusterAuthorizationFailed, InvalidRequest, TopicAuthorizationFailed};
        match only(self.admin.describe_configs([of], Default::default()).await) {
            Ok(all) => {
                Ok(Some(all.into_iter().filter_map(|one| Some((one.name, one.value?))).collect()))
            }
            Err(error) if is_unsupported(&error) => Ok(None),
            Err(error) => match code(&error) {
                Some(TopicAuthorizationFailed | ClusterAuthorizationFailed | InvalidRequest) => {
                    Ok(None)
                }
                _ => Err(self.failure(&error)),
            },
        }
    }

    pub async fn topic(&self, name: &str) -> Result<Arc<Topic>, Failure> {
        if let Some(topic) = self.topics.lock().get(name).filter(|topic| topic.is_fresh()) {
            return Ok(Arc::clone(topic));
        }
        let described = self.describe(name).await.inspect_err(|failure| {
            if matches!(failure, Failure::Refused(_)) {
                self.troubles.lock().remove(name);
            }
        })?;
        let settings = self.settings(ConfigResource::topic(name)).await?;
        let topic = Arc::new(Topic::new(&described, settings.as_ref()));
        let mut troubles = self.troubles.lock();
        troubles.remove(name);
        if let Some(why) = topic.trouble().filter(|_| troubles.len() < TROUBLED_MAX) {
            troubles.insert(name.into(), why.clone());
        }
        let mut topics = self.topics.lock();
        topics.retain(|_, topic| topic.is_fresh());
        topics.insert(name.into(), Arc::clone(&topic));
        Ok(topic)
    }

    /// Finds out which topics take messages again, also if none are published.
    pub async fn describe_troubled_topics(&self) {
        let names: Vec<String> = self.troubles.lock().keys().cloned().collect();
        join_all(names.iter().map(|name| self.topic(name))).await;
    }

    /// The producer for a topic, and what the topic takes.
    pub async fn producer(&self, name: &str) -> Result<(Arc<Producer>, Arc<Topic>), Failure> {
        let topic = self.topic(name).await?;
        let batch_bytes = 1 << topic.most_bytes.clamp(1, BATCH_BYTES).ilog2();
        let known = self.producers.lock().get(&batch_bytes).cloned();
        let producer = match known {
            Some(producer) => producer,
            None => self.add_producer(batch_bytes).await?,
        };
        // Keys follow added partitions now, and not when the producer happens to hear of them.
        let routed = producer.partitions_for(name).await.map_err(|error| self.failure(&error))?;
        if routed.len() != topic.partitions() {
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
            // The producer is closed before that. Else a batch could expire, and the next be sent.
            .delivery_timeout(TRIED_FOR + self.timeout * 4)
            .max_block(self.timeout * 2)
            .metrics_push(false);
        let new = Arc::new(producer.build().await.map_err(|error| self.failure(&error))?);
        let first = {
            let mut producers = self.producers.lock();
            Arc::clone(producers.entry(batch_bytes).or_insert_with(|| Arc::clone(&new)))
        };
        if !Arc::ptr_eq(&first, &new) {
            // It has sent nothing.
            let _ = new.close().await;
        }
        Ok(first)
    }
}

pub(super) fn partitions(topic: &TopicDescription) -> Vec<TopicPartition> {
    topic.partitions.iter().map(|one| TopicPartition::new(&topic.name, one.partition)).collect()
}

/// The partitions that have a leader. Only these can be asked for their offsets.
pub(super) fn led_partitions(topic: &TopicDescription) -> Vec<TopicPartition> {
    let led = topic.partitions.iter().filter(|one| one.leader.is_some());
    led.map(|one| TopicPartition::new(&topic.name, one.partition)).collect()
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

/// Whether the server lacks a request.
fn is_unsupported(error: &KrafkaError) -> bool {
    error.protocol_error_kind() == Some(ProtocolErrorKind::UnknownApiVersion)
        || code(error) == Some(ErrorCode::UnsupportedVersion)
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
