zeebe.broker.cluster.nodeId: 1
zeebe.broker.cluster.initialContactPoints: ["127.0.0.1:26502","127.0.0.1:26512"]
zeebe.broker.cluster.clusterSize: 2
zeebe.broker.network.security.enabled: true
zeebe.broker.network.security.certificateChainPath: "./node1.pem"
zeebe.broker.network.security.privateKeyPath: "./node1.key"
zeebe.broker.network.security.revokedCertificatesPath: "./revoked.txt"
zeebe.broker.network.security.peerIdentity.commonName: ["node-{memberId}"]
