# Three brokers in a StatefulSet, with certificates of cert-manager. docs/howto/kubernetes.md explains this file.
apiVersion: v1
kind: Service
metadata:
  name: phalanx
  labels: {app: phalanx}
spec:
  # A headless service: its name has the addresses of all pods, through which a broker joins.
  clusterIP: None
  # Brokers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: phalanx}
  ports:
    - {name: cluster-tcp, port: 26502, protocol: TCP}
    - {name: cluster-udp, port: 26502, protocol: UDP}
    - {name: metrics, port: 9601, protocol: TCP}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: phalanx
  labels: {app: phalanx}
spec:
  serviceName: phalanx
  replicas: 3
  # The brokers can start in any order.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: phalanx}
  template:
    metadata:
      labels: {app: phalanx}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9601"
        prometheus.io/path: /metrics
    spec:
      # A node needs up to five seconds to leave.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: phalanx
          image: phalanx:0.1.0
          imagePullPolicy: IfNotPresent
          args: [broker, --log-format, json]
          ports:
            - {name: cluster-tcp, containerPort: 26502, protocol: TCP}
            - {name: cluster-udp, containerPort: 26502, protocol: UDP}
            - {name: metrics, containerPort: 9601, protocol: TCP}
          env:
            # The index of the pod. Kubernetes sets this label since version 1.28.
            - name: ZEEBE_BROKER_CLUSTER_NODEID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            # The pod's own address, for IPv4 and IPv6.
            - name: ZEEBE_BROKER_NETWORK_HOST
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - {name: ZEEBE_BROKER_CLUSTER_CLUSTERNAME, value: phalanx}
            - {name: ZEEBE_BROKER_CLUSTER_CLUSTERSIZE, value: "3"}
            # These brokers count for the majority. With a fixed list, scaling cannot produce two majorities.
            - {name: ZEEBE_BROKER_CLUSTER_VOTERS, value: "0,1,2"}
            - {name: ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS, value: "phalanx:26502"}
            # A pod is ready only if the name above leads to the cluster. So a wrong one stops a rolling update at its first pod.
            - {name: ZEEBE_BROKER_CLUSTER_READYMEMBERS, value: "2"}
            - {name: ZEEBE_BROKER_NETWORK_SECURITY_ENABLED, value: "true"}
            - {name: ZEEBE_BROKER_NETWORK_SECURITY_CERTIFICATECHAINPATH, value: /certificates/tls.crt}
            - {name: ZEEBE_BROKER_NETWORK_SECURITY_PRIVATEKEYPATH, value: /certificates/tls.key}
            # cert-manager writes the CA to its own file.
            - {name: ZEEBE_BROKER_NETWORK_SECURITY_TRUSTEDCERTIFICATESPATH, value: /certificates/ca.crt}
            # This port has only the metrics and the probes. The rest of the management port needs no token, because only
            # commands within the container reach it.
            - {name: MANAGEMENT_SERVER_METRICS_PORT, value: "9601"}
            - name: MANAGEMENT_SERVER_METRICS_ADDRESS
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - {name: MANAGEMENT_SERVER_METRICSPUBLIC, value: "true"}
          startupProbe:
            httpGet: {path: /startup, port: metrics}
            periodSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
          # This fails if the process hangs or its certificate has expired, but not in a partition.
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
            # A process that hangs does not react to SIGTERM.
            terminationGracePeriodSeconds: 6
          resources:
            requests: {cpu: 50m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: certificates, mountPath: /certificates, readOnly: true}
      volumes:
        - name: certificates
          secret:
            secretName: phalanx-certificates
            defaultMode: 0440
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: phalanx
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: phalanx}
---
# A CA for this cluster alone. Every node with a certificate of this CA can join.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: phalanx-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: phalanx-authority
spec:
  isCA: true
  commonName: phalanx-authority
  secretName: phalanx-authority
  duration: 87600h
  privateKey: {algorithm: ECDSA, size: 256}
  issuerRef: {name: phalanx-self-signed, kind: Issuer}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: phalanx
spec:
  ca: {secretName: phalanx-authority}
---
# One certificate for all pods. The brokers use renewed files without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: phalanx
spec:
  secretName: phalanx-certificates
  duration: 2160h
  renewBefore: 720h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  dnsNames:
    - phalanx
    - "*.phalanx"
  issuerRef: {name: phalanx, kind: Issuer}
