"""nats-py, with the methods that the tests use at every broker."""

import asyncio
import threading

import nats
from cloudevents.core.bindings import http as binding
from node import PATIENCE_SECONDS, unique, until

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def do(call):
    return asyncio.run_coroutine_threadsafe(call, loop).result(PATIENCE_SECONDS)


def when_it_answers(call):
    """A cluster does not answer while it elects a leader."""

    def answer():
        try:
            return do(call())
        except nats.errors.Error:
            return None

    return until(answer)


class Nats:
    def __init__(self, url):
        self.url = url
        self.connect()

    def connect(self):
        async def ignore(_):
            pass

        servers = [f"nats://{it}" for it in self.url.removeprefix("nats://").split(",")]
        # Without reconnecting, it would not try a second server.
        options = {"allow_reconnect": len(servers) > 1, "reconnect_time_wait": 0.2}
        self.jetstream = do(nats.connect(servers, error_cb=ignore, **options)).jetstream()

    def create(self, name=None):
        name = name or unique()
        do(self.jetstream.add_stream(name=name, subjects=[name]))
        return name

    def delete(self, name):
        do(self.jetstream.delete_stream(name))

    def send(self, to, *bodies, headers=None, key=None):
        headers = {**(headers or {}), **({"Handfast-Key": key} if key else {})}
        for body in bodies:
            body = body if isinstance(body, bytes) else body.encode()
            do(self.jetstream.publish(to, body, headers=headers or None))

    def send_event(self, to, event):
        """The binding for NATS has the headers of that for HTTP."""
        message = binding.to_binary_event(event)
        self.send(to, message.body, headers=message.headers)

    def take(self, name):
        """The key, headers and body of the first message."""
        [message] = do(do(self.jetstream.pull_subscribe(name)).fetch(timeout=PATIENCE_SECONDS))
        headers = {**message.headers, "content-type": message.headers["Content-Type"]}
        return headers.get("Handfast-Key"), headers, message.data

    def take_event(self, name):
        _, headers, body = self.take(name)
        return binding.from_http_event(binding.HTTPMessage(headers, body))

    def create_replicated(self):
        name = unique()
        when_it_answers(
            lambda: self.jetstream.add_stream(name=name, subjects=[name], num_replicas=3)
        )
        self.await_replicas(name)
        return name

    def stream(self, name):
        return when_it_answers(lambda: self.jetstream.stream_info(name))

    def leader(self, name):
        return int(until(lambda: self.stream(name).cluster.leader).removeprefix("n"))

    def await_replicas(self, *names):
        def is_in_sync(name):
            replicas = self.stream(name).cluster.replicas or []
            return len(replicas) == 2 and all(it.current for it in replicas)

        until(lambda: all(map(is_in_sync, names)))

    def read_all(self, name):
        def message(number):
            return when_it_answers(lambda: self.jetstream.get_msg(name, number)).data

        return [message(n + 1) for n in range(self.stream(name).state.last_seq)]
