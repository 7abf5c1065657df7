# Runs a fleet of workers, whose voters are the three brokers in phalanx.yaml. See docs/howto/fleet.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: phalanx-workers
  # A label of their own keeps the workers out of the voters' Service and disruption budget.
  labels: {app: phalanx-worker}
spec:
  # Any number will do. Remove this line if an autoscaler sets it.
  replicas: 4
  selector:
    matchLabels: {app: phalanx-worker}
  template:
    metadata:
      labels: {app: phalanx-worker}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9601"
        prometheus.io/path: /metrics
    spec:
      # Leaving the cluster takes up to five seconds.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          # Replace the daemon with your application, which reads the same variables with `config::load`.
          image: phalanx:0.4.0
          imagePullPolicy: IfNotPresent
          args: [gateway, --log-format, json]
          ports:
            - {name: cluster-tcp, containerPort: 26502, protocol: TCP}
            - {name: cluster-udp, containerPort: 26502, protocol: UDP}
            - {name: metrics, containerPort: 9601, protocol: TCP}
          env:
            - name: ZEEBE_GATEWAY_CLUSTER_MEMBERID
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: ZEEBE_GATEWAY_CLUSTER_HOST
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            # These two must match phalanx.yaml.
            - {name: ZEEBE_GATEWAY_CLUSTER_CLUSTERNAME, value: phalanx}
            - {name: ZEEBE_GATEWAY_CLUSTER_VOTERS, value: "0,1,2"}
            # The voters' Service. The workers need no DNS name of their own.
            - {name: ZEEBE_GATEWAY_CLUSTER_INITIALCONTACTPOINTS, value: "phalanx:26502"}
            # Keep a pod unready until it has joined, so that a wrong contact point halts a rollout.
            - {name: ZEEBE_GATEWAY_CLUSTER_READYMEMBERS, value: "2"}
            - {name: ZEEBE_GATEWAY_CLUSTER_SECURITY_ENABLED, value: "true"}
            - {name: ZEEBE_GATEWAY_CLUSTER_SECURITY_CERTIFICATECHAINPATH, value: /certificates/tls.crt}
            - {name: ZEEBE_GATEWAY_CLUSTER_SECURITY_PRIVATEKEYPATH, value: /certificates/tls.key}
            - {name: ZEEBE_GATEWAY_CLUSTER_SECURITY_TRUSTEDCERTIFICATESPATH, value: /certificates/ca.crt}
            - {name: ZEEBE_GATEWAY_CLUSTER_SECURITY_REVOKEDCERTIFICATESPATH, value: /revoked/revoked.txt}
            # The kubelet can't reach the management port on loopback, so the probes get a port of their own.
            - {name: MANAGEMENT_SERVER_METRICS_PORT, value: "9601"}
            - name: MANAGEMENT_SERVER_METRICS_ADDRESS
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - {name: MANAGEMENT_SERVER_METRICSPUBLIC, value: "true"}
          startupProbe:
            httpGet: {path: /startup, port: metrics}
            periodSeconds: 2
            failureThreshold: 60
          # Not /connected, which would also hold up the rollout that is meant to end an outage.
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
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
            - {name: revoked, mountPath: /revoked, readOnly: true}
      volumes:
        - name: certificates
          secret:
            secretName: phalanx-certificates
            defaultMode: 0440
        - name: revoked
          configMap: {name: phalanx-revoked}
