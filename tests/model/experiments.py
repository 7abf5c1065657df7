"""The attackers and weakenings that `check.py` applies to `authentication.lop`.

Each experiment lists the attack(…) goals that must be reachable. All others must be unreachable.
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Attacker:
    """An attacker's keys, and the attacks that they allow against the unmodified protocol."""

    name: str
    keys: list[str]
    attacks: list[str]


@dataclass(frozen=True)
class Edit:
    """Replaces a piece of the model, which must occur exactly once outside its comments."""

    old: str
    new: str


@dataclass(frozen=True)
class Weakening:
    """A deliberate flaw, which must let the attacker do more than it otherwise could."""

    name: str
    edits: list[Edit]
    attacker: Attacker
    new_attacks: list[str]


@dataclass(frozen=True)
class Redundancy:
    """A check whose removal allows no new attack, because another check covers for it."""

    name: str
    edits: list[Edit]
    attacker: Attacker
    reason: str


def memory_of(process):
    """Returns the keys that an attacker finds in the memory of one of node a's processes.

    A process derives all of its keys from one seed, so these include its future generations' keys.
    """
    node = f"node(a, Cluster, generation({process}, N))"
    return [TOKEN, "key_of(certificate(a, old))", f"signing_key({node})", f"agreement_key({node})"]


def also_trust(kind):
    """Returns an edit that makes nodes trust another kind of certificate."""
    trusted = "trusted(certificate(Id, new))."
    return Edit(trusted, f"{trusted} trusted(certificate(Id, {kind})).")


# Holding the token also covers clusters that don't set one.
TOKEN = "token"
OWN_CERTIFICATE = "key_of(certificate(m, new))"
REVOKED_CERTIFICATES = "key_of(certificate(Id, old))"
ALL_CERTIFICATES = "key_of(certificate(Id, Kind))"

# What follows once the attacker has entered with keys that are accepted for an honest id.
FORGERIES = ["forged_record", "forged_datagram", "redirected_datagram", "reflected_datagram"]

OUTSIDER = Attacker("an outsider with the token", keys=[TOKEN], attacks=[])

REVOKED_MEMBER = Attacker("a revoked member", keys=[TOKEN, REVOKED_CERTIFICATES], attacks=[])

# A member is entitled to entry, so this also shows that the attacker can run the protocol.
MEMBER = Attacker(
    "a malicious member",
    keys=[TOKEN, OWN_CERTIFICATE, REVOKED_CERTIFICATES, *memory_of("stopped")],
    attacks=["entry"],
)

TOKENLESS = Attacker("a trusted certificate without the token", keys=[OWN_CERTIFICATE], attacks=[])

# The keys pass any handshake, but a handshake alone doesn't admit anyone.
KEY_THIEF = Attacker(
    "every certificate key, but not the token",
    keys=[ALL_CERTIFICATES],
    attacks=["false_dialer", "false_listener"],
)

THIEF_AFTER_RESTART = Attacker(
    "a node's memory, after a restart with a new key",
    keys=memory_of("stopped"),
    attacks=[],
)

# This is a known limit, and the reason why the book says to restart a node after a leak. A reload
# keeps the signing and agreement keys, so the node's new identity vouches for the stolen ones. The
# thief only fails as a listener, for which it would need the new certificate's key.
THIEF_AFTER_RELOAD = Attacker(
    "a node's memory, after only a reload (known limit)",
    keys=memory_of("reloaded"),
    attacks=["entry", "false_dialer", "foreign_record", *FORGERIES],
)

ATTACKERS = [
    OUTSIDER,
    REVOKED_MEMBER,
    MEMBER,
    TOKENLESS,
    KEY_THIEF,
    THIEF_AFTER_RESTART,
    THIEF_AFTER_RELOAD,
]

# Edits that several experiments share.
NO_ID_RULE = Edit("may_claim(certificate(Id, Kind), Id).", "may_claim(Cert, Id).")
NO_LEAF_CHECK = Edit("listener, Peer) <- certificate_in(Peer, Leaf).", "listener, Peer).")
NO_OWN_ID_CHECK = Edit(
    "cluster_in(Peer, Cluster), id_in(Peer, PeerId), differ(OwnId, PeerId).",
    "cluster_in(Peer, Cluster).",
)
PROOF_WITHOUT_SIDE = Edit("proof_statement(Side,", "proof_statement(omitted,")
PROOF_WITHOUT_EXPORTER = Edit("proof_statement(Side, exporter(Conn),", "proof_statement(Side,")
TOKEN_WITHOUT_EXPORTER = Edit("token_statement(Side, exporter(Conn),", "token_statement(Side,")
TOKEN_WITHOUT_HELLOS = Edit("hellos(Joiner, Contact)", "omitted")
TAG_WITHOUT_SENDER = Edit("from(Sender)", "omitted")
TAG_WITHOUT_RECIPIENT = Edit("to(Recipient)", "omitted")

WEAKENINGS = [
    # Certificates and identities.
    Weakening(
        "self-signed certificates are trusted",
        [also_trust("self_signed")],
        OUTSIDER,
        ["entry", "false_dialer", "false_listener", *FORGERIES],
    ),
    Weakening(
        "revoked certificates are trusted",
        [also_trust("old")],
        REVOKED_MEMBER,
        ["entry", "false_dialer", "false_listener", *FORGERIES],
    ),
    Weakening(
        "an identity's signature isn't checked",
        [Edit(", knows(sign(key_of(Cert), introduction(Identity))).", ".")],
        OUTSIDER,
        ["entry", "false_dialer", *FORGERIES],
    ),
    # Without a rule, real nodes still bind a live member's id to its key. That depends on the order
    # of events, so the model can't express it and has to assume a rule.
    Weakening(
        "any certificate may claim any id",
        [NO_ID_RULE],
        MEMBER,
        ["false_dialer", "false_listener", *FORGERIES],
    ),
    # The handshake.
    Weakening(
        "the proof omits the exporter value",
        [PROOF_WITHOUT_EXPORTER],
        MEMBER,
        ["false_dialer"],
    ),
    Weakening(
        "the proof omits the exporter value, and the leaf isn't compared",
        [PROOF_WITHOUT_EXPORTER, NO_LEAF_CHECK],
        MEMBER,
        ["false_dialer", "false_listener"],
    ),
    # The attacker reflects a node's hello back at it. Only `false_listener` would work in practice,
    # since a listener speaks second, but the model ignores order.
    Weakening(
        "the proof omits the side, and neither leaf nor own id is compared",
        [PROOF_WITHOUT_SIDE, NO_LEAF_CHECK, NO_OWN_ID_CHECK],
        MEMBER,
        ["false_dialer", "false_listener"],
    ),
    Weakening(
        "a hello's cluster isn't compared",
        [Edit("cluster_in(Peer, Cluster),", "")],
        OUTSIDER,
        ["foreign_peer"],
    ),
    # This is what authenticating with client certificates alone would amount to.
    Weakening(
        "the certificate's key signs the proof",
        [
            Edit("sign(Key, proof_statement(", "sign(key_of(Cert), proof_statement("),
            Edit(
                "Nonce)))) <- signing_key_in(Identity, Key).",
                "Nonce)))) <- certificate_in(Identity, Cert).",
            ),
        ],
        KEY_THIEF,
        ["entry", *FORGERIES],
    ),
    Weakening(
        "a member connection ignores the signing key",
        [Edit("signing_key_in(Known, Key)", "signing_key_in(Known, OtherKey)")],
        KEY_THIEF,
        ["entry", *FORGERIES],
    ),
    # The join token.
    Weakening(
        "the token proof omits the side",
        [Edit("token_statement(Side,", "token_statement(omitted,")],
        TOKENLESS,
        ["entry"],
    ),
    Weakening(
        "the token proof omits the exporter value and the hellos",
        [TOKEN_WITHOUT_EXPORTER, TOKEN_WITHOUT_HELLOS],
        TOKENLESS,
        ["entry"],
    ),
    Weakening(
        "the joiner doesn't check the contact point's token proof",
        [Edit("arrives(Conn, listener, join_accept, Proof),", "")],
        TOKENLESS,
        ["entry"],
    ),
    # Records.
    Weakening(
        "a record's signature isn't checked",
        [Edit("Signature), knows(Signature).", "Signature).")],
        MEMBER,
        ["forged_record", "foreign_record"],
    ),
    Weakening(
        "a record's signature omits the cluster",
        [Edit("record_statement(Cluster,", "record_statement(omitted,")],
        MEMBER,
        ["foreign_record"],
    ),
    # Datagrams.
    Weakening(
        "any verified peer gets a pair secret, even outside the view",
        [
            Edit(
                "<- in_view(Node, Peer),",
                "<- running(Node), own_identity(Node, Own), verified(Peer),"
                " id_in(Own, OwnId), id_in(Peer, PeerId), differ(OwnId, PeerId),",
            )
        ],
        TOKENLESS,
        ["entry"],
    ),
    # The member claims b's agreement key as its own, so b accepts datagrams meant for the member.
    Weakening(
        "the tag omits the recipient",
        [TAG_WITHOUT_RECIPIENT],
        MEMBER,
        ["redirected_datagram"],
    ),
    Weakening(
        "the tag omits both ids",
        [TAG_WITHOUT_SENDER, TAG_WITHOUT_RECIPIENT],
        MEMBER,
        ["redirected_datagram", "reflected_datagram"],
    ),
]

REDUNDANCIES = [
    Redundancy(
        "the leaf isn't compared",
        [NO_LEAF_CHECK],
        MEMBER,
        "the exporter value already keeps a proof from being relayed",
    ),
    Redundancy(
        "the proof omits the side",
        [PROOF_WITHOUT_SIDE],
        MEMBER,
        "a reflected hello has the receiver's own id and the wrong leaf",
    ),
    Redundancy(
        "the token proof omits the exporter value",
        [TOKEN_WITHOUT_EXPORTER],
        KEY_THIEF,
        "the hellos name signing keys that the attacker lacks",
    ),
    Redundancy(
        "the token proof omits the hellos",
        [TOKEN_WITHOUT_HELLOS],
        KEY_THIEF,
        "the exporter value identifies the connection; the hellos matter without TLS",
    ),
    Redundancy(
        "the tag omits the sender",
        [TAG_WITHOUT_SENDER],
        MEMBER,
        "the pair secret and the recipient leave only one honest sender",
    ),
    Redundancy(
        "any certificate may claim any id",
        [NO_ID_RULE],
        REVOKED_MEMBER,
        "keeping outsiders and revoked members out doesn't depend on identity rules",
    ),
]
