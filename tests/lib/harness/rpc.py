"""A gRPC client on grpcio. Messages are bytes."""

import contextlib
import queue
import threading

import grpc


def connect(address):
    """A channel with a connection of its own, which hides no failure by retrying."""
    options = {
        "grpc.enable_http_proxy": 0,
        "grpc.enable_retries": 0,
        "grpc.max_receive_message_length": -1,
        "grpc.use_local_subchannel_pool": 1,
    }
    return grpc.insecure_channel(address, list(options.items()))


def status_of(call):
    return {"code": call.code().value[0], "message": call.details() or ""}


def responses_of(call):
    """Ends with the call, whatever its status."""
    with contextlib.suppress(grpc.RpcError):
        yield from call


def collect(responses, inbox):
    """Puts the responses into the queue in the background, so that a test can wait for one with a timeout."""

    def run():
        for response in responses:
            inbox.put(response)

    threading.Thread(target=run, daemon=True).start()


class Stream:
    """A call whose requests are sent one by one."""

    def __init__(self, channel, path, token=None):
        self.requests = queue.SimpleQueue()
        metadata = [("token", token)] if token else []
        self.call = channel.stream_stream(path)(iter(self.requests.get, None), metadata=metadata)

    def send(self, body):
        self.requests.put(body)

    def half_close(self):
        self.requests.put(None)

    def close(self):
        self.call.cancel()
        self.half_close()
