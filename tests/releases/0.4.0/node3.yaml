zeebe.broker.cluster.nodeId: 3
zeebe.broker.cluster.initialContactPoints: ["127.0.0.1:26502","127.0.0.1:26512"]
zeebe.broker.network.security.enabled: true
zeebe.broker.network.security.certificateChainPath: "./node3.pem"
zeebe.broker.network.security.privateKeyPath: "./node3.key"
zeebe.broker.network.security.revokedCertificatesPath: "./revoked.txt"
zeebe.broker.network.security.peerIdentity.commonName: ["[(]Zürich[)] {memberId}[.]example [(]east[)]"]
