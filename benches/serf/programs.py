"""Everything that differs between Phalanx and Serf: their command lines and their log formats."""

import re
from enum import Enum, auto

from network import run


class Change(Enum):
    JOINED = auto()
    DIED = auto()
    LEFT = auto()
    UPDATED = auto()


class Phalanx:
    name = "Phalanx"
    log_line = re.compile(r"member (joined|died|left|metadata changed) member=(\d+)")
    changes = {"joined": Change.JOINED, "died": Change.DIED, "left": Change.LEFT, "metadata changed": Change.UPDATED}

    def __init__(self, binary, size, certificates):
        self.binary = binary
        self.certificates = certificates
        ids = ",".join(map(str, range(size)))
        run(binary, "certs", "ca", certificates)
        run(binary, "certs", "node", certificates, f"--ca={certificates}/ca.pem", f"--id={ids}", "--settings=none")

    def start_command(self, member, address, contact):
        join = [f"--join={contact}:26502"] if contact else []
        return [self.binary, "broker", f"--id={member}", f"--bind={address}", *join]

    def loopback_command(self, member, address, contacts):
        """Starts a node that shares its host with the others, and may start before its contact points."""
        join = [f"--join={contact}:26502" for contact in contacts]
        return [*self.start_command(member, address, None), f"--management-port={management_port(member)}", *join]

    def environment(self, member):
        return {
            "ZEEBE_BROKER_NETWORK_SECURITY_ENABLED": "true",
            "ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAINPATH": f"{self.certificates}/node{member}.pem",
            "ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH": f"{self.certificates}/node{member}.key",
            # Metadata changes are only logged at debug level.
            "PHALANX_LOG": "info,phalanx_node::telemetry::log=debug",
        }

    def metadata_command(self, key, value):
        return [self.binary, "metadata", "set", key, value]

    def loopback_metadata_command(self, member, _address, key, value):
        return [*self.metadata_command(key, value), f"--admin=:{management_port(member)}"]


def management_port(member):
    """Returns a port below both the cluster's and those that the kernel assigns."""
    return 10000 + member


class Serf:
    name = "Serf"
    # Serf logs these lines as its view changes. Its event handlers and RPC streams would add a coalescing delay.
    log_line = re.compile(r"serf: EventMember(Join|Failed|Leave|Update): (\d+)")
    changes = {"Join": Change.JOINED, "Failed": Change.DIED, "Leave": Change.LEFT, "Update": Change.UPDATED}

    def __init__(self, package, directory):
        run("dpkg-deb", "--extract", package, directory)
        self.binary = directory / "usr/bin/serf"
        self.key = run(self.binary, "keygen")

    def start_command(self, member, address, contact):
        join = [f"-join={contact}"] if contact else []
        return [self.binary, "agent", f"-node={member}", f"-bind={address}", f"-encrypt={self.key}", *join]

    def loopback_command(self, member, address, contacts):
        # By default, Serf would wait 30 s before retrying a contact point that wasn't listening yet.
        join = ["-retry-interval=1s", *(f"-retry-join={contact}" for contact in contacts)]
        return [*self.start_command(member, address, None), f"-rpc-addr={address}:7373", *join]

    def environment(self, _member):
        return {}

    def metadata_command(self, key, value):
        return [self.binary, "tags", "-set", f"{key}={value}"]

    def loopback_metadata_command(self, _member, address, key, value):
        return [*self.metadata_command(key, value), f"-rpc-addr={address}:7373"]
