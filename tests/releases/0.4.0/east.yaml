zeebe.gateway.cluster.memberId: "east"
zeebe.gateway.cluster.initialContactPoints: ["127.0.0.1:26502","127.0.0.1:26512"]
zeebe.gateway.cluster.security.enabled: true
zeebe.gateway.cluster.security.certificateChainPath: "./east.pem"
zeebe.gateway.cluster.security.privateKeyPath: "./east.key"
zeebe.gateway.cluster.security.revokedCertificatesPath: "./revoked.txt"
zeebe.gateway.cluster.security.peerIdentity.commonName: ["node-{memberId}"]
