"""confluent-kafka, with the methods that the tests use at every broker."""

from cloudevents.core.bindings import kafka as binding
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from node import PATIENCE_SECONDS, unique, until


class Kafka:
    def __init__(self, url):
        self.url, self.hosts = url, url.removeprefix("kafka://")
        self.settings = {
            "bootstrap.servers": self.hosts,
            "enable.metrics.push": False,
            "log_level": 0,
        }
        self.admin = AdminClient(self.settings)
        self.producer = Producer({**self.settings, "enable.idempotence": True})

    def create(self, name=None, **config):
        name = name or unique()
        self.admin.create_topics([NewTopic(name, 1, 1, config=config)])[name].result()
        until(lambda: name in self.admin.list_topics().topics)
        return name

    def delete(self, name):
        self.admin.delete_topics([name])[name].result()

    def send(self, to, *bodies, headers=None, key=None, partition=-1):
        errors = []
        for body in bodies:
            self.producer.produce(
                to,
                body,
                key,
                partition,
                headers=headers,
                on_delivery=lambda error, _: errors.append(error),
            )
        assert self.producer.flush(PATIENCE_SECONDS) == 0 and not any(errors)

    def send_event(self, to, event):
        message = binding.to_binary_event(event)
        self.send(to, message.value, headers=message.headers, key=message.key)

    def take(self, name):
        """The key, headers and body of the first message."""
        consumer = Consumer({**self.settings, "group.id": "audit", "enable.auto.commit": False})
        consumer.assign([TopicPartition(name, 0, OFFSET_BEGINNING)])
        message = consumer.poll(PATIENCE_SECONDS)
        consumer.close()
        headers = {name: value.decode() for name, value in message.headers()}
        return message.key() and message.key().decode(), headers, message.value()

    def take_event(self, name):
        key, headers, body = self.take(name)
        headers = {name: value.encode() for name, value in headers.items()}
        return binding.from_kafka_event(binding.KafkaMessage(headers, key, body))

    def create_replicated(self, replicas=([0, 1, 2], [1, 2, 0], [2, 0, 1]), **config):
        """A topic on a cluster, with the brokers of each partition. The first one leads."""
        name = unique()
        topic = NewTopic(name, len(replicas), replica_assignment=list(replicas), config=config)
        self.admin.create_topics([topic])[name].result()
        self.await_replicas(name)
        return name

    def partitions(self, name):
        topic = self.admin.list_topics(timeout=PATIENCE_SECONDS).topics.get(name)
        return topic.partitions if topic else {}

    def leader(self, name):
        return self.partitions(name)[0].leader

    def await_replicas(self, *names):
        def is_in_sync(name):
            found = self.partitions(name).values()
            return found and all(len(it.isrs) == len(it.replicas) for it in found)

        until(lambda: all(map(is_in_sync, [*names, "__consumer_offsets"])))

    def read_all(self, name):
        settings = {"group.id": "audit", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer({**self.settings, **settings})
        unread, bodies = set(self.partitions(name)), []
        consumer.assign([TopicPartition(name, at, OFFSET_BEGINNING) for at in unread])
        while unread:
            message = consumer.poll(PATIENCE_SECONDS)
            if not message.error():
                bodies.append(message.value())
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(message.partition())
        consumer.close()
        return bodies
