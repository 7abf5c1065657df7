# Alerts for the metrics in docs/reference/metrics.md. `promtool test rules alerts_test.yml` tests them.
# Scrape each cluster under its own job, because some alerts count the nodes of a job.
groups:
  - name: phalanx
    rules:
      - alert: PhalanxNodeNotReady
        expr: >-
          phalanx_ready == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot join its cluster"
          description: "The node has run for five minutes, and no contact point has accepted it."
          action: "phalanx events --admin URL shows the reason that each contact point gives. On the node's own machine, phalanx doctor with its configuration tests each step."
      - alert: PhalanxNobodyReports
        expr: >-
          absent(phalanx_ready)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "no node responds to Prometheus"
          description: "No node of the cluster has responded to a scrape for five minutes."
          action: "Check whether the nodes run. Then check whether Prometheus has the token (or metricsPublic is set), and whether the certificate of the management port names the target."
      - alert: PhalanxMemberDead
        expr: >-
          max by (job) (phalanx_members{state="dead"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} are dead"
          description: "They do not respond, and they have not left."
          action: "phalanx members shows which. Start them again. If a member will not come back, run phalanx forget ID."
      - alert: PhalanxMembersMissing
        expr: >-
          max by (job) (phalanx_cluster_size) > max by (job) (phalanx_live_members{role="broker"})
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has fewer live brokers than clusterSize ({{ $value }})"
          description: "For ten minutes, no node has seen that many live brokers. The others have died or never joined."
          action: "Run phalanx members on each node. Start the brokers that do not run. If a broker runs alone, check whether its contact points resolve and lead to the others. If the cluster should be smaller, lower clusterSize on all nodes."
      - alert: PhalanxClustersApart
        expr: >-
          count by (job) (count by (job, origin) (phalanx_cluster_info)) > 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} is {{ $value }} separate clusters"
          description: "Its nodes have formed clusters that do not see each other. Clusters merge only through contact points."
          action: "The first line of phalanx members shows the cluster of each node. Add brokers of both clusters to the contact points of one node, and restart it. If the clusters should stay apart, scrape them under different jobs."
      # Nodes are scraped at different moments, so single samples keep differing during a rolling restart.
      - alert: PhalanxViewsDiffer
        expr: >-
          max by (job) (max_over_time(phalanx_members{state="alive"}[2m])) != min by (job) (max_over_time(phalanx_members{state="alive"}[2m]))
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "the members of {{ $labels.job }} do not agree on who is alive"
          description: "For five minutes, some nodes have seen fewer live members than others. The network may be split."
          action: "Compare phalanx members on several nodes. Allow TCP and UDP on the cluster port between all nodes. Both sides then find each other again."
      - alert: PhalanxNodeCutOff
        expr: >-
          phalanx_quorum == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is cut off from the majority"
          description: "For a minute, this node has had no quorum. Programs that need a quorum have stopped there."
          action: "phalanx members --admin URL shows how many voters respond, and which members are dead. Start those that do not run. Allow TCP and UDP on the cluster port between all nodes."
      - alert: PhalanxVotersDiffer
        expr: >-
          phalanx_voter_mismatches > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has other voters than some members"
          description: "In a partition, both sides may have quorum."
          action: "phalanx doctor --admin URL names the members. Give all nodes the same clusterSize or voters."
      - alert: PhalanxMemberUntrusted
        expr: >-
          phalanx_members_untrusted > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not trust {{ $value }} members that others see"
          description: "Other members accept their certificates, and this node does not."
          action: "phalanx doctor --admin URL shows which members do not trust each other, and why. The usual cause is a node that does not have the new CA."
      - alert: PhalanxPairsWithoutUdp
        expr: >-
          phalanx_pairs_without_udp{reason="lost"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "datagrams between {{ $labels.instance }} and {{ $value }} members are lost"
          description: "The members respond over TCP but not over UDP, so gossip has moved to TCP connections."
          action: "Allow UDP on the cluster port in both directions. phalanx members shows which members are affected."
      - alert: PhalanxProbesFail
        expr: >-
          rate(phalanx_probe_failures_total[10m]) / (rate(phalanx_probes_total[10m]) > 0) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the probes of {{ $labels.instance }} get no ack"
          description: "The members responded neither directly, nor through other members, nor over TCP."
          action: "phalanx members shows round trip and loss for each member. If all are bad, check this node and its network. If one is bad, check that member."
      - alert: PhalanxFalseAlarms
        expr: >-
          increase(phalanx_false_alarms_total[30m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has suspected members that were alive"
          description: "More than three suspicions were refuted within half an hour, because acks were late or lost."
          action: "Look for packet loss and overloaded processors. If the network is always slow, raise probeTimeout and failureTimeout on all nodes."
      - alert: PhalanxNodeStarved
        expr: >-
          phalanx_local_health_score > 2 or increase(phalanx_late_wakes_total[15m]) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not get enough processor time"
          description: "The node has noticed that it is slow. It gives other members more time, so that it does not suspect them wrongly."
          action: "Check the processor limits of its container, and the other programs on the machine."
      # The ignored codes are routine, or result from a node stopping in the middle of a handshake.
      - alert: PhalanxRefusals
        expr: >-
          sum by (job, instance, code) (increase(phalanx_refusals_total{code!~"Busy|ConnectionClosed|HandshakeTimeout|JoinFirst|Leaving|NotPending|Unreachable"}[10m])) > 0 or sum by (job, instance, code) (phalanx_refusals_total{code!~"Busy|ConnectionClosed|HandshakeTimeout|JoinFirst|Leaving|NotPending|Unreachable"} unless phalanx_refusals_total offset 10m) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refused a node or was refused: {{ $labels.code }}"
          description: "This has happened in the last ten minutes."
          action: "The dashboard and GET /refusals show the other node, the reason and the remedy. One of your nodes has a wrong configuration, or an unknown peer tried to connect."
      - alert: PhalanxCertificateExpires
        expr: >-
          phalanx_certificate_expiry_seconds{certificate="own"} - time() and phalanx_certificate_renew_by_seconds < time()
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After that, the other members refuse every connection with this node."
          action: "Issue a new certificate and replace the node's file. The node uses it without a restart. phalanx certs check tests beforehand whether all members would trust it."
      - alert: PhalanxCertificateExpiresNow
        expr: >-
          min by (job) (phalanx_certificate_expiry_seconds - time() < (phalanx_certificate_expiry_seconds - phalanx_certificate_renew_by_seconds) / 4)
        labels:
          severity: critical
        annotations:
          summary: "a certificate in {{ $labels.job }} expires in {{ $value | humanizeDuration }}"
          description: "Three quarters of the time between its renew-by time and its expiry have passed."
          action: "The dashboard lists all certificates by date. Issue a new one and replace the node's file. The node uses it without a restart."
      - alert: PhalanxForgeries
        expr: >-
          sum by (job, instance) (increase(phalanx_records_checked_total{result="forged"}[15m])) > 0 or sum by (job, instance) (increase(phalanx_datagrams_dropped_total{reason=~"bad_tag|replayed"}[15m])) > 100
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} receives forged messages"
          description: "A record had a wrong signature, or many datagrams had a wrong tag or arrived twice. The node dropped them."
          action: "Somebody who reaches the cluster port pretends to be a member, or a fault of the network or the memory changes data. To find the sender, capture the traffic on the cluster's UDP port."
      - alert: PhalanxManagementDenied
        expr: >-
          sum by (job, instance) (increase(phalanx_management_denied_total{reason=~"no_token|foreign_host|foreign_origin"}[10m])) > 20
        labels:
          severity: warning
        annotations:
          summary: "the management port of {{ $labels.instance }} refuses many requests"
          description: "More than 20 requests within ten minutes had a wrong token, a wrong host name or a foreign origin."
          action: "The usual cause is a scraper with an old token. If the requests are not yours, block access to the management port."
