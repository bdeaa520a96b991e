"""nats-py, with the methods that the tests use at every broker."""

import asyncio
import threading

import nats
from cloudevents.core.bindings import http as binding
from node import PATIENCE_SECONDS, unique

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def do(call):
    return asyncio.run_coroutine_threadsafe(call, loop).result(PATIENCE_SECONDS)


class Nats:
    def __init__(self, url):
        self.url = url
        self.jetstream = do(nats.connect(url, allow_reconnect=False)).jetstream()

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
