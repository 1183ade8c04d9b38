"""Hosts in network namespaces of their own, and the router between them, which delays or drops their packets.

The router is the namespace of this process. Clients run there, so no fault affects their connections.
"""

import fcntl
import os
import queue
import struct
import subprocess
import threading
import time
from pathlib import Path

from harness.nodes import Process, until

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
PACKET_BYTES_MAX = 65536


class Host:
    def __init__(self, number):
        self.address = f"10.77.{number}.2"
        # The router's end of the link.
        self.interface = f"host{number}"
        gateway = f"10.77.{number}.1"

        # The namespace has no name, so it disappears with its last process.
        holder = Process(["unshare", "--net", "sleep", "infinity"])
        namespace = f"/proc/{holder.pid}/ns/net"
        until("the host has a namespace", lambda: os.readlink(namespace) != os.readlink("/proc/self/ns/net"))
        # The prefix of a command that runs on this host.
        self.enter = ["nsenter", f"--net={namespace}"]

        ip(f"link add {self.interface} type veth peer name eth0 netns {holder.pid}")
        ip(f"address add {gateway}/24 dev {self.interface}")
        ip(f"link set {self.interface} up")
        ip("link set lo up", self)
        ip(f"address add {self.address}/24 dev eth0", self)
        ip("link set eth0 up", self)
        ip(f"route add default via {gateway}", self)


def create_hosts(count):
    ip("link set lo up")
    set_ipv4_option("ip_forward", 1)
    # A delayed packet arrives on another interface than the route to its sender.
    set_ipv4_option("conf/all/rp_filter", 0)
    set_ipv4_option("conf/default/rp_filter", 0)
    return [Host(number) for number in range(1, count + 1)]


def cut(sender, receiver):
    """Drops the packets of one direction, without an ICMP error."""
    ip(f"rule add from {sender.address} to {receiver.address} blackhole")


def delay(hosts, one_way_ms):
    """Routes all packets between the hosts through a TUN device that holds them. Not every kernel has netem."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delay", IFF_TUN | IFF_NO_PI))
    in_flight = queue.SimpleQueue()

    def receive():
        while True:
            packet = os.read(device, PACKET_BYTES_MAX)
            in_flight.put((time.monotonic() + one_way_ms / 1000, packet))

    def deliver():
        while True:
            due_s, packet = in_flight.get()
            time.sleep(max(0, due_s - time.monotonic()))
            os.write(device, packet)

    threading.Thread(target=receive, daemon=True).start()
    threading.Thread(target=deliver, daemon=True).start()
    ip("link set delay up")
    ip("route add default dev delay table 100")
    # The kernel looks up the router's own addresses before these rules.
    for host in hosts:
        ip(f"rule add iif {host.interface} lookup 100")


def ip(arguments, host=None):
    prefix = host.enter if host else []
    subprocess.run([*prefix, "ip", *arguments.split()], check=True)


def set_ipv4_option(name, value):
    Path("/proc/sys/net/ipv4", name).write_text(str(value))
