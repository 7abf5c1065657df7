"""A network namespace for each host, linked by a router that counts and drops packets.

Dropping packets at the router makes a fault invisible to the sender. A firewall on the sender would fail its system
calls, and a stopped process would leave its kernel answering TCP.
"""

import json
import subprocess

GATEWAY = "10.0.0.254"
RULES = """
table ip bench {
    counter sent {}
    counter dropped {}
    chain fault {}
    chain forward { type filter hook forward priority 0; counter name sent; jump fault; }
}
"""


class BenchmarkError(Exception):
    """Raised when a measurement couldn't be taken or can't be trusted."""


def run(*command, stdin=None):
    """Runs a command that must succeed, and returns its output."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise BenchmarkError(f"`{' '.join(map(str, command))}` failed: {result.stderr or result.stdout}")
    return result.stdout.strip()


def address(host):
    return f"10.0.0.{host + 1}"


class Network:
    def __init__(self, name, size):
        self.name = name
        self.size = size
        run("ip", "netns", "add", self._namespace("router"))
        run(*self.enter("router"), "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
        self._nft("-f", "-", stdin=RULES)
        for host in range(size):
            self._add_host(host)

    def close(self):
        for host in ["router", *range(self.size)]:
            run("ip", "netns", "delete", self._namespace(host))

    def enter(self, host):
        """Returns the prefix that runs a command on a host."""
        return ["nsenter", f"--net=/run/netns/{self._namespace(host)}"]

    def sent_bytes(self):
        """Returns the total sent between hosts so far, including IP headers."""
        return self._counter("list", "sent")["bytes"]

    def silence(self, hosts):
        addresses = ", ".join(map(address, hosts))
        self._drop(f"ip saddr {{ {addresses} }}", f"ip daddr {{ {addresses} }}")

    def lose(self, percent):
        self._drop(f"numgen random mod 100 < {percent}")

    def heal(self):
        """Removes the current fault, which must have had an effect."""
        self._nft("flush chain ip bench fault")
        if self._counter("reset", "dropped")["packets"] == 0:
            raise BenchmarkError(f"the fault in {self.name} dropped no packets")

    def _add_host(self, host):
        run("ip", "netns", "add", self._namespace(host))
        self._ip(
            "router",
            f"link add host{host} type veth peer name eth0 netns {self._namespace(host)}",
            f"address add {GATEWAY} peer {address(host)} dev host{host}",
            f"link set host{host} up",
        )
        self._ip(
            host,
            "link set lo up",
            f"address add {address(host)} peer {GATEWAY} dev eth0",
            # With segmentation offload, the router would count or drop several TCP segments as one packet.
            "link set eth0 gso_max_segs 1 up",
            f"route add default via {GATEWAY}",
        )

    def _drop(self, *conditions):
        rules = (f"add rule ip bench fault {condition} counter name dropped drop\n" for condition in conditions)
        self._nft("-f", "-", stdin="".join(rules))

    def _counter(self, verb, name):
        return json.loads(self._nft("--json", f"{verb} counter ip bench {name}"))["nftables"][-1]["counter"]

    def _ip(self, host, *commands):
        run(*self.enter(host), "ip", "-batch", "-", stdin="\n".join(commands))

    def _nft(self, *arguments, stdin=None):
        return run(*self.enter("router"), "nft", *arguments, stdin=stdin)

    def _namespace(self, host):
        return f"{self.name}-{host}"
