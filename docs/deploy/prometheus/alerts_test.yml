# Tests that each alert fires only if its fault is present. Run `promtool test rules alerts_test.yml`.
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: PhalanxNodeNotReady
    interval: 1m
    input_series:
      - series: 'phalanx_ready{job="phalanx", instance="a:9600"}'
        values: '0x20'
    alert_rule_test:
      - alertname: PhalanxNodeNotReady
        eval_time: 4m
        exp_alerts: []
      - alertname: PhalanxNodeNotReady
        eval_time: 6m
        exp_alerts:
          - exp_labels:
              severity: critical
              instance: "a:9600"
              job: "phalanx"
            exp_annotations:
              summary: "a:9600 cannot join its cluster"
              description: "The node has run for five minutes, and no contact point has accepted it."
              action: "phalanx events --admin URL shows the reason that each contact point gives. On the node's own machine, phalanx doctor with its configuration tests each step."
  - name: PhalanxNobodyReports
    interval: 1m
    input_series:
      - series: 'phalanx_ready{job="phalanx", instance="a:9600"}'
        values: '1 1 1'
    alert_rule_test:
      - alertname: PhalanxNobodyReports
        eval_time: 5m
        exp_alerts: []
      - alertname: PhalanxNobodyReports
        eval_time: 20m
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: "no node responds to Prometheus"
              description: "No node of the cluster has responded to a scrape for five minutes."
              action: "Check whether the nodes run. Then check whether Prometheus has the token (or metricsPublic is set), and whether the certificate of the management port names the target."
  - name: PhalanxMemberDead
    interval: 1m
    input_series:
      - series: 'phalanx_members{job="phalanx", instance="a:9600", state="dead"}'
        values: '0 0 0 1x20'
      - series: 'phalanx_members{job="phalanx", instance="b:9600", state="dead"}'
        values: '0 0 0 2x20'
    alert_rule_test:
      - alertname: PhalanxMemberDead
        eval_time: 2m
        exp_alerts: []
      - alertname: PhalanxMemberDead
        eval_time: 6m
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "phalanx"
            exp_annotations:
              summary: "2 members of phalanx are dead"
              description: "They do not respond, and they have not left."
              action: "phalanx members shows which. Start them again. If a member will not come back, run phalanx forget ID."
  - name: PhalanxMembersMissing
    interval: 1m
    input_series:
      - series: 'phalanx_cluster_size{job="phalanx", instance="a:9600"}'
        values: '3x30'
      - series: 'phalanx_cluster_size{job="phalanx", instance="b:9600"}'
        values: '3x30'
      - series: 'phalanx_live_members{job="phalanx", instance="a:9600", role="broker"}'
        values: '3x4 2x30'
      - series: 'phalanx_live_members{job="phalanx", instance="b:9600", role="broker"}'
        values: '3x4 1x30'
      - series: 'phalanx_live_members{job="phalanx", instance="a:9600", role="gateway"}'
        values: '5x30'
    alert_rule_test:
      - alertname: PhalanxMembersMissing
        eval_time: 12m
        exp_alerts: []
      - alertname: PhalanxMembersMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "phalanx"
            exp_annotations:
              summary: "phalanx has fewer live brokers than clusterSize (3)"
              description: "For ten minutes, no node has seen that many live brokers. The others have died or never joined."
              action: "Run phalanx members on each node. Start the brokers that do not run. If a broker runs alone, check whether its contact points resolve and lead to the others. If the cluster should be smaller, lower clusterSize on all nodes."
  - name: PhalanxClustersApart
    interval: 1m
    input_series:
      - series: 'phalanx_cluster_info{job="phalanx", instance="a:9600", origin="3f9c02a1"}'
        values: '1x30'
      - series: 'phalanx_cluster_info{job="phalanx", instance="b:9600", origin="3f9c02a1"}'
        values: '1x3 _x30'
      - series: 'phalanx_cluster_info{job="phalanx", instance="b:9600", origin="b07d11e8"}'
        values: '_x4 1x30'
    alert_rule_test:
      - alertname: PhalanxClustersApart
        eval_time: 3m
        exp_alerts: []
      - alertname: PhalanxClustersApart
        eval_time: 15m
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "phalanx"
            exp_annotations:
              summary: "phalanx is 2 separate clusters"
              description: "Its nodes have formed clusters that do not see each other. Clusters merge only through contact points."
              action: "The first line of phalanx members shows the cluster of each node. Add brokers of both clusters to the contact points of one node, and restart it. If the clusters should stay apart, scrape them under different jobs."
  - name: PhalanxViewsDiffer
    interval: 1m
    input_series:
      - series: 'phalanx_members{job="phalanx", instance="a:9600", state="alive"}'
        values: '3x30'
      - series: 'phalanx_members{job="phalanx", instance="b:9600", state="alive"}'
        values: '3 3 3 1x30'
      # A rolling restart, in which every scrape catches a different node with one member missing.
      - series: 'phalanx_members{job="restarting", instance="c:9600", state="alive"}'
        values: '10 9 10 9 10 9 10 9 10 9 10 9'
      - series: 'phalanx_members{job="restarting", instance="d:9600", state="alive"}'
        values: '9 10 9 10 9 10 9 10 9 10 9 10'
    alert_rule_test:
      - alertname: PhalanxViewsDiffer
        eval_time: 2m
        exp_alerts: []
      - alertname: PhalanxViewsDiffer
        eval_time: 10m
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "phalanx"
            exp_annotations:
              summary: "the members of phalanx do not agree on who is alive"
              description: "For five minutes, some nodes have seen fewer live members than others. The network may be split."
              action: "Compare phalanx members on several nodes. Allow TCP and UDP on the cluster port between all nodes. Both sides then find each other again."
  - name: PhalanxMemberUntrusted
    interval: 1m
    input_series:
      - series: 'phalanx_members_untrusted{job="phalanx", instance="a:9600"}'
        values: '0 0 1x20'
    alert_rule_test:
      - alertname: PhalanxMemberUntrusted
        eval_time: 1m
        exp_alerts: []
      - alertname: PhalanxMemberUntrusted
        eval_time: 10m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
            exp_annotations:
              summary: "a:9600 does not trust 1 members that others see"
              description: "Other members accept their certificates, and this node does not."
              action: "phalanx doctor --admin URL shows which members do not trust each other, and why. The usual cause is a node that does not have the new CA."
  - name: PhalanxPairsWithoutUdp
    interval: 1m
    input_series:
      - series: 'phalanx_pairs_without_udp{job="phalanx", instance="a:9600", reason="lost"}'
        values: '0 0 2x20'
      - series: 'phalanx_pairs_without_udp{job="phalanx", instance="a:9600", reason="no_socket"}'
        values: '1x20'
    alert_rule_test:
      - alertname: PhalanxPairsWithoutUdp
        eval_time: 1m
        exp_alerts: []
      - alertname: PhalanxPairsWithoutUdp
        eval_time: 10m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
              reason: "lost"
            exp_annotations:
              summary: "datagrams between a:9600 and 2 members are lost"
              description: "The members respond over TCP but not over UDP, so gossip has moved to TCP connections."
              action: "Allow UDP on the cluster port in both directions. phalanx members shows which members are affected."
  - name: PhalanxProbesFail
    interval: 1m
    input_series:
      - series: 'phalanx_probes_total{job="phalanx", instance="a:9600"}'
        values: '0+60x60'
      - series: 'phalanx_probe_failures_total{job="phalanx", instance="a:9600"}'
        values: '0x20 6+6x40'
    alert_rule_test:
      - alertname: PhalanxProbesFail
        eval_time: 20m
        exp_alerts: []
      - alertname: PhalanxProbesFail
        eval_time: 45m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
            exp_annotations:
              summary: "10% of the probes of a:9600 get no ack"
              description: "The members responded neither directly, nor through other members, nor over TCP."
              action: "phalanx members shows round trip and loss for each member. If all are bad, check this node and its network. If one is bad, check that member."
  - name: PhalanxFalseAlarms
    interval: 1m
    input_series:
      - series: 'phalanx_false_alarms_total{job="phalanx", instance="a:9600"}'
        values: '0x30 1 2 3 4 5 6x30'
    alert_rule_test:
      - alertname: PhalanxFalseAlarms
        eval_time: 30m
        exp_alerts: []
      - alertname: PhalanxFalseAlarms
        eval_time: 40m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
            exp_annotations:
              summary: "a:9600 has suspected members that were alive"
              description: "More than three suspicions were refuted within half an hour, because acks were late or lost."
              action: "Look for packet loss and overloaded processors. If the network is always slow, raise probeTimeout and failureTimeout on all nodes."
  - name: PhalanxNodeStarved
    interval: 1m
    input_series:
      - series: 'phalanx_local_health_score{job="phalanx", instance="a:9600"}'
        values: '0 0 4x30'
      - series: 'phalanx_late_wakes_total{job="phalanx", instance="a:9600"}'
        values: '0x40'
    alert_rule_test:
      - alertname: PhalanxNodeStarved
        eval_time: 5m
        exp_alerts: []
      - alertname: PhalanxNodeStarved
        eval_time: 15m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
            exp_annotations:
              summary: "a:9600 does not get enough processor time"
              description: "The node has noticed that it is slow. It gives other members more time, so that it does not suspect them wrongly."
              action: "Check the processor limits of its container, and the other programs on the machine."
  - name: PhalanxRefusals
    interval: 1m
    input_series:
      - series: 'phalanx_refusals_total{job="phalanx", instance="a:9600", code="SecurityMismatch"}'
        values: '_x15 1x60'
      - series: 'phalanx_refusals_total{job="phalanx", instance="a:9600", code="Unreachable"}'
        values: '_x10 1+1x60'
    alert_rule_test:
      - alertname: PhalanxRefusals
        eval_time: 14m
        exp_alerts: []
      - alertname: PhalanxRefusals
        eval_time: 17m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
              code: "SecurityMismatch"
            exp_annotations:
              summary: "a:9600 refused a node or was refused: SecurityMismatch"
              description: "This has happened in the last ten minutes."
              action: "The dashboard and GET /refusals show the other node, the reason and the remedy. One of your nodes has a wrong configuration, or an unknown peer tried to connect."
  - name: PhalanxCertificateExpires
    interval: 1m
    input_series:
      - series: 'phalanx_certificate_expiry_seconds{job="phalanx", instance="a:9600", certificate="own"}'
        values: '1296000x10000'
      - series: 'phalanx_certificate_renew_by_seconds{job="phalanx", instance="a:9600", certificate="own"}'
        values: '86400x10000'
      # A certificate that lives for a day, and is always fresh.
      - series: 'phalanx_certificate_expiry_seconds{job="phalanx", instance="b:9600", certificate="own"}'
        values: '86400+60x10000'
      - series: 'phalanx_certificate_renew_by_seconds{job="phalanx", instance="b:9600", certificate="own"}'
        values: '64800+60x10000'
    alert_rule_test:
      - alertname: PhalanxCertificateExpires
        eval_time: 12h
        exp_alerts: []
      - alertname: PhalanxCertificateExpires
        eval_time: 30h
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
              certificate: "own"
            exp_annotations:
              summary: "the certificate of a:9600 expires in 13d 18h 0m 0s"
              description: "After that, the other members refuse every connection with this node."
              action: "Issue a new certificate and replace the node's file. The node uses it without a restart. phalanx certs check tests beforehand whether all members would trust it."
  - name: PhalanxCertificateExpiresNow
    interval: 1m
    input_series:
      - series: 'phalanx_certificate_expiry_seconds{job="phalanx", instance="a:9600", certificate="own"}'
        values: '864000x10000'
      - series: 'phalanx_certificate_expiry_seconds{job="phalanx", instance="a:9600", certificate="soonest"}'
        values: '345600x10000'
      - series: 'phalanx_certificate_renew_by_seconds{job="phalanx", instance="a:9600", certificate="own"}'
        values: '648000x10000'
      - series: 'phalanx_certificate_renew_by_seconds{job="phalanx", instance="a:9600", certificate="soonest"}'
        values: '-691200x10000'
      # A certificate that lives for a day, and is always fresh.
      - series: 'phalanx_certificate_expiry_seconds{job="phalanx", instance="b:9600", certificate="own"}'
        values: '86400+60x10000'
      - series: 'phalanx_certificate_renew_by_seconds{job="phalanx", instance="b:9600", certificate="own"}'
        values: '64800+60x10000'
    alert_rule_test:
      - alertname: PhalanxCertificateExpiresNow
        eval_time: 12h
        exp_alerts: []
      - alertname: PhalanxCertificateExpiresNow
        eval_time: 30h
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "phalanx"
            exp_annotations:
              summary: "a certificate in phalanx expires in 2d 18h 0m 0s"
              description: "Three quarters of the time between its renew-by time and its expiry have passed."
              action: "The dashboard lists all certificates by date. Issue a new one and replace the node's file. The node uses it without a restart."
  - name: PhalanxForgeries
    interval: 1m
    input_series:
      - series: 'phalanx_records_checked_total{job="phalanx", instance="a:9600", result="forged"}'
        values: '0x20 1x20'
    alert_rule_test:
      - alertname: PhalanxForgeries
        eval_time: 20m
        exp_alerts: []
      - alertname: PhalanxForgeries
        eval_time: 25m
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "phalanx"
              instance: "a:9600"
            exp_annotations:
              summary: "a:9600 receives forged messages"
              description: "A record had a wrong signature, or many datagrams had a wrong tag or arrived twice. The node dropped them."
              action: "Somebody who reaches the cluster port pretends to be a member, or a fault of the network or the memory changes data. To find the sender, capture the traffic on the cluster's UDP port."
  - name: PhalanxManagementDenied
    interval: 1m
    input_series:
      - series: 'phalanx_management_denied_total{job="phalanx", instance="a:9600", reason="no_token"}'
        values: '0x10 5+5x30'
    alert_rule_test:
      - alertname: PhalanxManagementDenied
        eval_time: 10m
        exp_alerts: []
      - alertname: PhalanxManagementDenied
        eval_time: 20m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
            exp_annotations:
              summary: "the management port of a:9600 refuses many requests"
              description: "More than 20 requests within ten minutes had a wrong token, a wrong host name or a foreign origin."
              action: "The usual cause is a scraper with an old token. If the requests are not yours, block access to the management port."
  - name: PhalanxNodeCutOff
    interval: 30s
    input_series:
      - series: 'phalanx_quorum{job="phalanx", instance="a:9600"}'
        values: '-1x2 1x5 0x10'
      - series: 'phalanx_quorum{job="phalanx", instance="b:9600"}'
        values: '1x20'
    alert_rule_test:
      - alertname: PhalanxNodeCutOff
        eval_time: 4m
        exp_alerts: []
      - alertname: PhalanxNodeCutOff
        eval_time: 7m
        exp_alerts:
          - exp_labels:
              severity: critical
              job: "phalanx"
              instance: "a:9600"
            exp_annotations:
              summary: "a:9600 is cut off from the majority"
              description: "For a minute, this node has had no quorum. Programs that need a quorum have stopped there."
              action: "phalanx members --admin URL shows how many voters respond, and which members are dead. Start those that do not run. Allow TCP and UDP on the cluster port between all nodes."
  - name: PhalanxVotersDiffer
    interval: 1m
    input_series:
      - series: 'phalanx_voter_mismatches{job="phalanx", instance="a:9600"}'
        values: '1x20'
    alert_rule_test:
      - alertname: PhalanxVotersDiffer
        eval_time: 10m
        exp_alerts: []
      - alertname: PhalanxVotersDiffer
        eval_time: 16m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: "phalanx"
              instance: "a:9600"
            exp_annotations:
              summary: "a:9600 has other voters than some members"
              description: "In a partition, both sides may have quorum."
              action: "phalanx doctor --admin URL names the members. Give all nodes the same clusterSize or voters."
