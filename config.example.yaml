# The settings that most clusters need. Copy this file, change it, and start a node with it:
#
#   phalanx config check --config phalanx.yaml
#   phalanx broker --config phalanx.yaml
#
# The values are the defaults, and those in comments are examples. An environment variable
# overrides the file: ZEEBE_BROKER_CLUSTER_NODEID sets zeebe.broker.cluster.nodeId.
# `phalanx config show` and docs/reference/configuration.md list all settings.

zeebe:
  # A broker is a member with a fixed number. `phalanx broker` reads this section.
  broker:
    cluster:
      # The number of this broker, counted from 0. Each broker needs its own.
      nodeId: 0
      # The number of brokers. With it, each node knows whether it reaches a majority of the first seven.
      # clusterSize: 3
      # The nodes through which this one joins. All brokers can have the same list.
      # initialContactPoints: [node0.example.org:26502, node1.example.org:26502]
      # Nodes with another name are refused, so that two clusters cannot merge by mistake.
      clusterName: zeebe-cluster
      # A file with a secret that a node must know to join. `openssl rand -hex 32` makes one.
      # tokenFile: /etc/phalanx/join-token

      membership:
        # The time between two probes. A shorter one detects failures sooner.
        probeInterval: 1s
        # The time to wait for an ack. Raise it if a round trip between nodes can take longer.
        probeTimeout: 100ms
        # The longest time for which a silent member is suspect before it is declared dead.
        # If many fail together, it can be a quarter more.
        failureTimeout: 10s

    network:
      # The address on which the node listens. Write "[::]" for IPv6.
      host: 0.0.0.0
      # The host at which the other nodes reach this one, if the node cannot find it by itself.
      # advertisedHost: node0.example.org
      internalApi:
        # The port for the other nodes. Open it for both TCP and UDP.
        port: 26502

      # TLS 1.3 between the nodes. Both ends of each connection authenticate with certificates.
      # `phalanx certs` makes them, and the node loads renewed files by itself.
      security:
        # All nodes of a cluster need the same value. Without TLS, anybody who reaches the port
        # can join, so the node warns until you have chosen true or false.
        # enabled: true
        # This node's certificate, followed by its CA. The node trusts all certificates in it.
        # certificateChainPath: /etc/phalanx/node0.pem
        # The private key of this node's certificate.
        # privateKeyPath: /etc/phalanx/node0.key
        peerIdentity:
          # Without a rule, each certificate of the CA can join under any free member id.
          # commonName: ["node-{memberId}"]

  # A gateway is a member without a number, so its replicas can share all settings.
  # `phalanx gateway` reads this section. Delete it if you have no gateways.
  gateway:
    cluster:
      # The id of this gateway. By default, it is "gateway-" and random letters.
      # memberId: gateway-0
      # The brokers through which it joins.
      initialContactPoints: [127.0.0.1:26502]
      # These three must be the same as those of the brokers.
      clusterName: zeebe-cluster
      # clusterSize: 3
      # tokenFile: /etc/phalanx/join-token

      # The addresses, as for a broker. On a broker's machine, choose another port.
      host: 0.0.0.0
      port: 26502
      # advertisedHost: gateway0.example.org

      # A gateway does not inherit the settings of the brokers, so repeat them here.
      security:
        # enabled: true
        # certificateChainPath: /etc/phalanx/gateway0.pem
        # privateKeyPath: /etc/phalanx/gateway0.key
        peerIdentity:
          # commonName: ["node-{memberId}"]

# The management port has the dashboard, metrics and health checks. Commands such as
# `phalanx members` use it too. Brokers and gateways both read this section.
management:
  server:
    # The port, or -1 for none.
    port: 9600
    # By default, only this machine can reach it. Any other address requires a token.
    address: 127.0.0.1
    # tokenFile: /etc/phalanx/management-token
