# Every setting of Phalanx with its default. A file needs only the settings that it changes.
#
# The environment variable above a setting overrides the file. ZEEBE_BROKER_CLUSTER_NODE_ID is the same as
# ZEEBE_BROKER_CLUSTER_NODEID. A list is one variable with commas, or one for each element: ..._0_, ..._1_.
# You can write keys as nodeId, node-id or node_id.
#
# Durations: 250ms, 10s, 5m, 2h, 1d or ISO 8601 (PT1.5S); a number without a unit is milliseconds.
# Sizes: 512KB, 4MB, 1GB, in capitals; 1KB is 1024 bytes.
#
# `phalanx config show --config FILE` prints each setting and where its value comes from.

# Nearly every broker needs these six settings.

zeebe.broker.cluster:
  # Number and member id of this broker, unique in the cluster. Takes 0 to 2147483647.
  # ZEEBE_BROKER_CLUSTER_NODEID
  nodeId: 0

  # Contact points: nodes at which this one joins.
  # ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS
  initialContactPoints: []

zeebe.broker.network:
  # Host at which others reach this node. The default is found automatically.
  # ZEEBE_BROKER_NETWORK_ADVERTISEDHOST
  advertisedHost:

zeebe.broker.network.security:
  # TLS 1.3 on every TCP connection. All nodes of a cluster need the same value.
  # ZEEBE_BROKER_NETWORK_SECURITY_ENABLED
  enabled: false

  # PEM file with this node's certificate, then its chain. The node trusts all of them.
  # ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAINPATH
  certificateChainPath:

  # PEM file with the private key of the first certificate.
  # ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH
  privateKeyPath:

# All other settings follow. Most clusters keep their defaults.

zeebe:
  # Settings of `phalanx broker`.
  broker:
    # Addresses and sockets.
    network:
      # Address on which the node listens for TCP and UDP; [::] for IPv6.
      # ZEEBE_BROKER_NETWORK_HOST
      host: 0.0.0.0

      # Adds ten times this number to the port, and to advertisedPort if it is set. Takes 0 to 6553.
      # ZEEBE_BROKER_NETWORK_PORTOFFSET
      portOffset: 0

      # Longest message; 1KB is 1024 bytes. Takes 1KB to 512MB.
      # ZEEBE_BROKER_NETWORK_MAXMESSAGESIZE
      maxMessageSize: 4MB

      # Time without data after which a message connection is tested. Takes 1ms to 1d.
      # ZEEBE_BROKER_NETWORK_HEARTBEATINTERVAL
      heartbeatInterval: 5s

      # Time without data after which it is closed; longer than heartbeatInterval. Takes 1ms to 1d.
      # ZEEBE_BROKER_NETWORK_HEARTBEATTIMEOUT
      heartbeatTimeout: 15s

      # Send buffer of each socket (default: the system decides). Takes 1B to 1GB.
      # ZEEBE_BROKER_NETWORK_SOCKETSENDBUFFER
      socketSendBuffer:

      # Receive buffer of each socket (default: the system decides). Takes 1B to 1GB.
      # ZEEBE_BROKER_NETWORK_SOCKETRECEIVEBUFFER
      socketReceiveBuffer:

      # Use UDP for gossip. If false, gossip uses TCP.
      # ZEEBE_BROKER_NETWORK_UDPENABLED
      udpEnabled: true

      # Transport of messages and streams. quic requires TLS. Everything else uses TCP. Takes tcp, quic.
      # ZEEBE_BROKER_NETWORK_TRANSPORT
      transport: tcp

      quic:
        # UDP port for QUIC; 0 for a free one (default: the TCP port plus 1).
        # ZEEBE_BROKER_NETWORK_QUIC_PORT
        port:

      # The address for other nodes. TCP and UDP use the same port.
      internalApi:
        # Address on which the node listens (default: network.host).
        # ZEEBE_BROKER_NETWORK_INTERNALAPI_HOST
        host:

        # Port for TCP and UDP; 0 for a free one. Takes 0 to 65535.
        # ZEEBE_BROKER_NETWORK_INTERNALAPI_PORT
        port: 26502

        # Host at which others reach this node (default: internalApi.host or network.advertisedHost).
        # ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDHOST
        advertisedHost:

        # Port at which others reach this node (default: port). Takes 1 to 65535.
        # ZEEBE_BROKER_NETWORK_INTERNALAPI_ADVERTISEDPORT
        advertisedPort:

      # TLS between the nodes. Either all nodes of a cluster have it, or none has. Paths may be relative to the working
      # directory.
      security:
        # PEM file with more trusted certificates.
        # ZEEBE_BROKER_NETWORK_SECURITY_TRUSTEDCERTIFICATESPATH
        trustedCertificatesPath:

        # File with revoked certificates: lines of `phalanx certs revoke`, or PEM.
        # ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH
        # revokedCertificatesPath:

        # Trust the system's CAs. auto does it if they signed a listed certificate and none is self-signed. Takes auto,
        # true, false.
        # ZEEBE_BROKER_NETWORK_SECURITY_SYSTEMROOTS
        systemRoots: auto

        # Interval at which changed certificate files are found and loaded. Takes 100ms to 1d.
        # ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL
        reloadInterval: 10s

        # Time for which replaced certificate files stay trusted; longer if half of the nodes need them. Takes 0s to
        # 30d.
        # ZEEBE_BROKER_NETWORK_SECURITY_TRUSTOVERLAP
        trustOverlap: 7d

        # Timeout for the handshake and authentication of a new connection. Takes 500ms to 5m.
        # ZEEBE_BROKER_NETWORK_SECURITY_HANDSHAKETIMEOUT
        handshakeTimeout: 15s

        # Hosts at which a contact point connects back to a joining node. Takes any, sameHost, off. The default is any with
        # TLS, and sameHost without.
        # ZEEBE_BROKER_NETWORK_SECURITY_DIALBACK
        dialBack:

        # Time after which a cluster with TLS rotates its gossip key. Takes 5m to 365d.
        # ZEEBE_BROKER_NETWORK_SECURITY_KEYROTATIONINTERVAL
        keyRotationInterval: 24h

        # Require that a certificate has the host name at which its owner is reached. Takes off, ifPresent, require.
        # ZEEBE_BROKER_NETWORK_SECURITY_HOSTNAMEVERIFICATION
        hostnameVerification: "off"

        # Certificate of the client in the TLS handshake. Takes none, optional, required.
        # ZEEBE_BROKER_NETWORK_SECURITY_CLIENTAUTH
        clientAuth: none

        # Certificate chain instead of a path, as PEM or base64 of PEM.
        # ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAIN
        certificateChain:

        # Private key instead of a path, as PEM or base64 of PEM.
        # ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEY
        privateKey:

        # Password of the private key, if it is encrypted.
        # ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPASSWORD
        privateKeyPassword:

        # File whose first line is the password of the private key.
        # ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPASSWORDFILE
        privateKeyPasswordFile:

        # Reaction if other users can read or change the file of the private key. Takes warn, refuse, ignore.
        # ZEEBE_BROKER_NETWORK_SECURITY_FILEPERMISSIONS
        filePermissions: warn

        # Keep or evict a member with an expired certificate. Its connections are closed in any case. Takes keep,
        # evict.
        # ZEEBE_BROKER_NETWORK_SECURITY_ONCERTIFICATEEXPIRY
        onCertificateExpiry: keep

        # Time after which the certificates of a connected member are verified again. Takes 10s to 365d.
        # ZEEBE_BROKER_NETWORK_SECURITY_TRUSTAGEMAX
        trustAgeMax: 1h

        # Refuse peers without post-quantum key exchange. Nodes always prefer it.
        # ZEEBE_BROKER_NETWORK_SECURITY_REQUIREPOSTQUANTUM
        requirePostQuantum: false

        # Rules for the certificate of a peer. It must match one of them. Without rules, it can take any free member id.
        peerIdentity:
          # Regular expressions for the common name of a peer; {memberId} stands for its member id. Takes a list of
          # regular expressions.
          # ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_COMMONNAME
          commonName: []

          # URIs such as SPIFFE ids. One of them must be the only URI of a peer. {memberId} as above.
          # ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_URI
          uri: []

          # DNS names. The certificate of a peer must have one of them. {memberId} as above.
          # ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_DNS
          dns: []

          # IP addresses. The certificate of a peer must have one of them.
          # ZEEBE_BROKER_NETWORK_SECURITY_PEERIDENTITY_IP
          ip: []

        # PKCS#12 instead of the two PEM files.
        keyStore:
          # PKCS#12 file with one private key and its chain, instead of the two PEM files.
          # ZEEBE_BROKER_NETWORK_SECURITY_KEYSTORE_FILEPATH
          filePath:

          # Password of the PKCS#12 file and of the key in it.
          # ZEEBE_BROKER_NETWORK_SECURITY_KEYSTORE_PASSWORD
          password:

    # The cluster, and how to join it.
    cluster:
      # Zone of this broker, if each zone numbers its brokers from 0. The member id is then zone_nodeId.
      # ZEEBE_BROKER_CLUSTER_ZONE
      zone:

      # Source of node ids. fixed means nodeId, and there is no other.
      nodeIdProvider:
        # ZEEBE_BROKER_CLUSTER_NODEIDPROVIDER_TYPE
        type: fixed

      # Number of brokers of the cluster. If it is set, the first 7 are the voters of the quorum. Takes 1 to 2147483647.
      # ZEEBE_BROKER_CLUSTER_CLUSTERSIZE
      clusterSize: 1

      # Ids of up to 7 voters of the quorum, the same on all nodes. They replace those of clusterSize. Takes 1 to 64
      # characters.
      # ZEEBE_BROKER_CLUSTER_VOTERS
      voters: []

      # Name of the cluster. Nodes with another name are refused. Takes 1 to 128 bytes.
      # ZEEBE_BROKER_CLUSTER_CLUSTERNAME
      clusterName: zeebe-cluster

      # Id of the cluster. Nodes with another id are refused. Without it, every id is accepted. Takes 1 to 128 bytes.
      # ZEEBE_BROKER_CLUSTER_CLUSTERID
      clusterId:

      # Keep trying if every contact point refuses. A rolling update to or from TLS needs this.
      # ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED
      joinRetryRefused: false

      # Live members, including itself, that the node must see before it is ready for the first time. Takes 1 to 65536.
      # ZEEBE_BROKER_CLUSTER_READYMEMBERS
      readyMembers: 1

      # Metadata that all members see from the start. A broker's zone is added as zone. Takes list of key=value.
      # ZEEBE_BROKER_CLUSTER_METADATA
      metadata: []

      # Join token, a secret that all nodes share. It is never sent.
      # ZEEBE_BROKER_CLUSTER_TOKEN
      # token:

      # File whose first line is the join token. The second line may have another accepted one.
      # ZEEBE_BROKER_CLUSTER_TOKENFILE
      # tokenFile:

      # Compression of messages from 1KB on, if the other end supports it. Takes NONE, GZIP, SNAPPY.
      # ZEEBE_BROKER_CLUSTER_MESSAGECOMPRESSION
      messageCompression: NONE

      # Failure detection and gossip.
      membership:
        # Send updates to every member at once, up to 64 members.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_BROADCASTUPDATES
        broadcastUpdates: false

        # Send refutations to every member at once, up to 64 members.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_BROADCASTDISPUTES
        broadcastDisputes: true

        # Send a suspected member an extra datagram with the suspicion.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_NOTIFYSUSPECT
        notifySuspect: false

        # Time between two rounds of gossip. Takes 1ms to 1h.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_GOSSIPINTERVAL
        gossipInterval: 250ms

        # Number of members that get updates in each round of gossip. Takes 1 to 1000.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_GOSSIPFANOUT
        gossipFanout: 2

        # Time between two probes. Takes 1ms to 1h.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_PROBEINTERVAL
        probeInterval: 1s

        # Timeout for the ack of a direct ping. After it, other members ping too. Takes 1ms to 1h.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_PROBETIMEOUT
        probeTimeout: 100ms

        # Pings in a probe: one direct, the others through other members. Takes 1 to 100.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_SUSPECTPROBES
        suspectProbes: 3

        # Longest time for which a member is suspect. A mass failure can add up to a quarter.
        # Takes 1ms to 1d.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT
        failureTimeout: 10s

        # Time between two syncs. Takes 1ms to 1d.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_SYNCINTERVAL
        syncInterval: 10s

        # Shortest time for which a silent member is suspect, even if many others agree. Takes 0s to 1d.
        # ZEEBE_BROKER_CLUSTER_MEMBERSHIP_SUSPICIONFLOOR
        suspicionFloor: 3s

  # Settings of `phalanx gateway`.
  gateway:
    # The cluster, how to join it, addresses and sockets.
    cluster:
      # Member id of this gateway, unique in the cluster (default: gateway- and random letters). Takes 1 to 64
      # characters.
      # ZEEBE_GATEWAY_CLUSTER_MEMBERID
      memberId:

      # Number of brokers of the cluster. If it is set, the first 7 are the voters of the quorum. Takes 1 to 2147483647.
      # ZEEBE_GATEWAY_CLUSTER_CLUSTERSIZE
      clusterSize:

      # Ids of up to 7 voters of the quorum, the same on all nodes. They replace those of clusterSize. Takes 1 to 64
      # characters.
      # ZEEBE_GATEWAY_CLUSTER_VOTERS
      voters: []

      # Contact points: nodes at which this one joins.
      # ZEEBE_GATEWAY_CLUSTER_INITIALCONTACTPOINTS
      initialContactPoints: ["127.0.0.1:26502"]

      # Address on which the node listens for TCP and UDP; [::] for IPv6.
      # ZEEBE_GATEWAY_CLUSTER_HOST
      host: 0.0.0.0

      # Port for TCP and UDP; 0 for a free one. Takes 0 to 65535.
      # ZEEBE_GATEWAY_CLUSTER_PORT
      port: 26502

      # Host at which others reach this node (default: host if it is set, else found automatically).
      # ZEEBE_GATEWAY_CLUSTER_ADVERTISEDHOST
      advertisedHost:

      # Port at which others reach this node (default: port). Takes 1 to 65535.
      # ZEEBE_GATEWAY_CLUSTER_ADVERTISEDPORT
      advertisedPort:

      # Longest message; 1KB is 1024 bytes. Takes 1KB to 512MB.
      # ZEEBE_GATEWAY_CLUSTER_MAXMESSAGESIZE
      maxMessageSize: 4MB

      # Timeout of requests to other members, if the program sets none. Takes 1ms to 1d.
      # ZEEBE_GATEWAY_CLUSTER_REQUESTTIMEOUT
      requestTimeout: 15s

      # Name of the cluster. Nodes with another name are refused. Takes 1 to 128 bytes.
      # ZEEBE_GATEWAY_CLUSTER_CLUSTERNAME
      clusterName: zeebe-cluster

      # Id of the cluster. Nodes with another id are refused. Without it, every id is accepted. Takes 1 to 128 bytes.
      # ZEEBE_GATEWAY_CLUSTER_CLUSTERID
      clusterId:

      # Keep trying if every contact point refuses. A rolling update to or from TLS needs this.
      # ZEEBE_GATEWAY_CLUSTER_JOINRETRYREFUSED
      joinRetryRefused: false

      # Live members, including itself, that the node must see before it is ready for the first time. Takes 1 to 65536.
      # ZEEBE_GATEWAY_CLUSTER_READYMEMBERS
      readyMembers: 1

      # Metadata that all members see from the start. A broker's zone is added as zone. Takes list of key=value.
      # ZEEBE_GATEWAY_CLUSTER_METADATA
      metadata: []

      # Join token, a secret that all nodes share. It is never sent.
      # ZEEBE_GATEWAY_CLUSTER_TOKEN
      # token:

      # File whose first line is the join token. The second line may have another accepted one.
      # ZEEBE_GATEWAY_CLUSTER_TOKENFILE
      # tokenFile:

      # Compression of messages from 1KB on, if the other end supports it. Takes NONE, GZIP, SNAPPY.
      # ZEEBE_GATEWAY_CLUSTER_MESSAGECOMPRESSION
      messageCompression: NONE

      # Send buffer of each socket (default: the system decides). Takes 1B to 1GB.
      # ZEEBE_GATEWAY_CLUSTER_SOCKETSENDBUFFER
      socketSendBuffer:

      # Receive buffer of each socket (default: the system decides). Takes 1B to 1GB.
      # ZEEBE_GATEWAY_CLUSTER_SOCKETRECEIVEBUFFER
      socketReceiveBuffer:

      # Use UDP for gossip. If false, gossip uses TCP.
      # ZEEBE_GATEWAY_CLUSTER_UDPENABLED
      udpEnabled: true

      # Transport of messages and streams. quic requires TLS. Everything else uses TCP. Takes tcp, quic.
      # ZEEBE_GATEWAY_CLUSTER_TRANSPORT
      transport: tcp

      quic:
        # UDP port for QUIC; 0 for a free one (default: the TCP port plus 1).
        # ZEEBE_GATEWAY_CLUSTER_QUIC_PORT
        port:

      # TLS between the nodes, as for a broker.
      security:
        # TLS 1.3 on every TCP connection. All nodes of a cluster need the same value.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_ENABLED
        enabled: false

        # PEM file with this node's certificate, then its chain. The node trusts all of them.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_CERTIFICATECHAINPATH
        certificateChainPath:

        # PEM file with the private key of the first certificate.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_PRIVATEKEYPATH
        privateKeyPath:

        # PEM file with more trusted certificates.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_TRUSTEDCERTIFICATESPATH
        trustedCertificatesPath:

        # File with revoked certificates: lines of `phalanx certs revoke`, or PEM.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_REVOKEDCERTIFICATESPATH
        # revokedCertificatesPath:

        # Trust the system's CAs. auto does it if they signed a listed certificate and none is self-signed. Takes auto,
        # true, false.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_SYSTEMROOTS
        systemRoots: auto

        # Interval at which changed certificate files are found and loaded. Takes 100ms to 1d.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_RELOADINTERVAL
        reloadInterval: 10s

        # Time for which replaced certificate files stay trusted; longer if half of the nodes need them. Takes 0s to
        # 30d.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_TRUSTOVERLAP
        trustOverlap: 7d

        # Timeout for the handshake and authentication of a new connection. Takes 500ms to 5m.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_HANDSHAKETIMEOUT
        handshakeTimeout: 15s

        # Hosts at which a contact point connects back to a joining node. Takes any, sameHost, off. The default is any with
        # TLS, and sameHost without.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_DIALBACK
        dialBack:

        # Time after which a cluster with TLS rotates its gossip key. Takes 5m to 365d.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_KEYROTATIONINTERVAL
        keyRotationInterval: 24h

        # Require that a certificate has the host name at which its owner is reached. Takes off, ifPresent, require.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_HOSTNAMEVERIFICATION
        hostnameVerification: "off"

        # Certificate of the client in the TLS handshake. Takes none, optional, required.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_CLIENTAUTH
        clientAuth: none

        # Certificate chain instead of a path, as PEM or base64 of PEM.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_CERTIFICATECHAIN
        certificateChain:

        # Private key instead of a path, as PEM or base64 of PEM.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_PRIVATEKEY
        privateKey:

        # Password of the private key, if it is encrypted.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_PRIVATEKEYPASSWORD
        privateKeyPassword:

        # File whose first line is the password of the private key.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_PRIVATEKEYPASSWORDFILE
        privateKeyPasswordFile:

        # Reaction if other users can read or change the file of the private key. Takes warn, refuse, ignore.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_FILEPERMISSIONS
        filePermissions: warn

        # Keep or evict a member with an expired certificate. Its connections are closed in any case. Takes keep,
        # evict.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_ONCERTIFICATEEXPIRY
        onCertificateExpiry: keep

        # Time after which the certificates of a connected member are verified again. Takes 10s to 365d.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_TRUSTAGEMAX
        trustAgeMax: 1h

        # Refuse peers without post-quantum key exchange. Nodes always prefer it.
        # ZEEBE_GATEWAY_CLUSTER_SECURITY_REQUIREPOSTQUANTUM
        requirePostQuantum: false

        # Rules for the certificate of a peer. It must match one of them. Without rules, it can take any free member id.
        peerIdentity:
          # Regular expressions for the common name of a peer; {memberId} stands for its member id. Takes a list of
          # regular expressions.
          # ZEEBE_GATEWAY_CLUSTER_SECURITY_PEERIDENTITY_COMMONNAME
          commonName: []

          # URIs such as SPIFFE ids. One of them must be the only URI of a peer. {memberId} as above.
          # ZEEBE_GATEWAY_CLUSTER_SECURITY_PEERIDENTITY_URI
          uri: []

          # DNS names. The certificate of a peer must have one of them. {memberId} as above.
          # ZEEBE_GATEWAY_CLUSTER_SECURITY_PEERIDENTITY_DNS
          dns: []

          # IP addresses. The certificate of a peer must have one of them.
          # ZEEBE_GATEWAY_CLUSTER_SECURITY_PEERIDENTITY_IP
          ip: []

        # PKCS#12 instead of the two PEM files.
        keyStore:
          # PKCS#12 file with one private key and its chain, instead of the two PEM files.
          # ZEEBE_GATEWAY_CLUSTER_SECURITY_KEYSTORE_FILEPATH
          filePath:

          # Password of the PKCS#12 file and of the key in it.
          # ZEEBE_GATEWAY_CLUSTER_SECURITY_KEYSTORE_PASSWORD
          password:

      # Failure detection and gossip, as for a broker.
      membership:
        # Send updates to every member at once, up to 64 members.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_BROADCASTUPDATES
        broadcastUpdates: false

        # Send refutations to every member at once, up to 64 members.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_BROADCASTDISPUTES
        broadcastDisputes: true

        # Send a suspected member an extra datagram with the suspicion.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_NOTIFYSUSPECT
        notifySuspect: false

        # Time between two rounds of gossip. Takes 1ms to 1h.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_GOSSIPINTERVAL
        gossipInterval: 250ms

        # Number of members that get updates in each round of gossip. Takes 1 to 1000.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_GOSSIPFANOUT
        gossipFanout: 2

        # Time between two probes. Takes 1ms to 1h.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_PROBEINTERVAL
        probeInterval: 1s

        # Timeout for the ack of a direct ping. After it, other members ping too. Takes 1ms to 1h.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_PROBETIMEOUT
        probeTimeout: 100ms

        # Pings in a probe: one direct, the others through other members. Takes 1 to 100.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_SUSPECTPROBES
        suspectProbes: 3

        # Longest time for which a member is suspect. A mass failure can add up to a quarter.
        # Takes 1ms to 1d.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_FAILURETIMEOUT
        failureTimeout: 10s

        # Time between two syncs. Takes 1ms to 1d.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_SYNCINTERVAL
        syncInterval: 10s

        # Shortest time for which a silent member is suspect, even if many others agree. Takes 0s to 1d.
        # ZEEBE_GATEWAY_CLUSTER_MEMBERSHIP_SUSPICIONFLOOR
        suspicionFloor: 3s

management:
  # The management port, for HTTP.
  server:
    # Management port; -1 for none, 0 for a free one. Takes -1 to 65535.
    # MANAGEMENT_SERVER_PORT
    port: 9600

    # Address of the management port. Any other than loopback requires a token.
    # MANAGEMENT_SERVER_ADDRESS
    address: 127.0.0.1

    # Prefix such as /phalanx that is allowed before all paths.
    # MANAGEMENT_SERVER_BASEPATH
    basePath:

    # Token that requests to the management port must have (Authorization: Bearer).
    # MANAGEMENT_SERVER_TOKEN
    # token:

    # File whose first line is this token. The second line may have another accepted one.
    # MANAGEMENT_SERVER_TOKENFILE
    # tokenFile:

    # Allow /metrics without the token.
    # MANAGEMENT_SERVER_METRICSPUBLIC
    metricsPublic: false

    metrics:
      # Port for /metrics and probes only; -1 for none, 0 for a free one. Takes -1 to 65535.
      # MANAGEMENT_SERVER_METRICS_PORT
      port: -1

      # Its address. Any other than loopback requires metricsPublic, the token or ssl.trustCertificate.
      # MANAGEMENT_SERVER_METRICS_ADDRESS
      address: 127.0.0.1

    ssl:
      # TLS on the management port (default: true if there is a certificate). Takes true, false.
      # MANAGEMENT_SERVER_SSL_ENABLED
      enabled:

      # PEM file with the certificate of the management port, then its chain.
      # MANAGEMENT_SERVER_SSL_CERTIFICATE
      certificate:

      # PEM file with the private key of that certificate.
      # MANAGEMENT_SERVER_SSL_CERTIFICATEPRIVATEKEY
      certificatePrivateKey:

      # Password of that private key, if it is encrypted.
      # MANAGEMENT_SERVER_SSL_CERTIFICATEPRIVATEKEYPASSWORD
      certificatePrivateKeyPassword:

      # PKCS#12 file with one private key and its chain, instead of the two PEM files.
      # MANAGEMENT_SERVER_SSL_KEYSTORE
      keyStore:

      # Password of that file and of the key in it.
      # MANAGEMENT_SERVER_SSL_KEYSTOREPASSWORD
      keyStorePassword:

      # PEM file with CAs. Clients with a certificate of these CAs can read /metrics without the token.
      # MANAGEMENT_SERVER_SSL_TRUSTCERTIFICATE
      trustCertificate:

      # Certificates of these clients: want asks for one, and need requires one from every client.
      # MANAGEMENT_SERVER_SSL_CLIENTAUTH
      clientAuth: want
