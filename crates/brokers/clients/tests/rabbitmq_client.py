"""pika, with the methods that the tests use at every broker."""

import pika
from cloudevents.core.bindings import rabbitmq as binding
from node import unique, until


class RabbitMQ:
    def __init__(self, url):
        self.url = url
        self.connect()

    def connect(self):
        login, hosts = self.url.split("@")
        servers = [pika.URLParameters(f"{login}@{it}?heartbeat=0") for it in hosts.split(",")]
        self.channel = pika.BlockingConnection(servers).channel()
        self.channel.confirm_delivery()

    def create(self, name=None, **arguments):
        name, arguments = name or unique(), {"x-queue-type": "quorum", **arguments}
        self.channel.queue_declare(name, durable=True, arguments=arguments)
        return name

    def bind(self, queue, exchange, pattern):
        self.channel.exchange_declare(exchange, "topic", durable=True)
        self.channel.queue_bind(queue, exchange, pattern)
        return queue

    def send(self, to, *bodies, exchange="", key=None, headers=None, **properties):
        headers = {**(headers or {}), **({"Handfast-Order-Key": key} if key else {})}
        properties = pika.BasicProperties(delivery_mode=2, headers=headers, **properties)
        for body in bodies:
            self.channel.basic_publish(exchange, to, body, properties, mandatory=True)

    def send_event(self, to, event):
        message = binding.to_binary_event(event)
        self.send(to, message.body, headers=message.headers, content_type=message.content_type)

    def take(self, name):
        """The key, headers and body of the next message."""
        get = self.channel.basic_get
        _, properties, body = until(lambda: (got := get(name, auto_ack=True))[0] and got)
        headers = {**properties.headers, "content-type": properties.content_type}
        return headers.get("Handfast-Order-Key"), headers, body

    def take_event(self, name):
        _, headers, body = self.take(name)
        message = binding.RabbitMQMessage(headers, headers["content-type"], body)
        return binding.from_rabbitmq_event(message)

    def depth(self, name):
        return self.channel.queue_declare(name, passive=True).method.message_count

    def create_replicated(self):
        self.connect()
        return self.create()

    def leader(self, _):
        """A quorum queue is led by the node at which it was declared."""
        return 0

    def await_replicas(self, *_):
        """A node answers only when it has joined its cluster again."""

    def read_all(self, name):
        self.connect()
        return [self.take(name)[2] for _ in range(self.depth(name))]
