# Alert rules for a cluster scraped as job "strongroom" (see prometheus.yml). What to do about each is in
# docs/servers/alerts.md. After a change, run: promtool test rules alerts.test.yml
groups:
  - name: strongroom
    rules:
      # The other rules need a node to scrape. This one also fires if service discovery has dropped every target.
      - alert: StrongroomClusterDown
        expr: absent(up{job="strongroom"} == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node answers its scrape"
          description: "All nodes are down, or Prometheus reaches none. No key may be available, and the other alerts see nothing."

      - alert: StrongroomNodeDown
        expr: up{job="strongroom"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer its scrape"
          description: "The node, its admin port or the way to it is down. The cluster goes on while a majority of the voters is up."

      - alert: StrongroomNoLeader
        expr: max(strongroom_raft_leader_known{job="strongroom"}) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "No node knows a leader"
          description: "Nothing can be escrowed and no reveal put on record until a majority of the voters is in contact."

      - alert: StrongroomClusterSplit
        expr: strongroom_cluster_split{job="strongroom"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} knows of a second cluster with the same origin, of a clone of a node, or of two histories"
          description: "Keys may go to a cluster that will be discarded. status names the other process: stop it, and keep its disk (docs/servers/outages.md: two clusters; docs/reference/failures.md: a clone of a node, two histories)."

      - alert: StrongroomNodeWithoutLeader
        expr: strongroom_raft_leader_known{job="strongroom"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "It is cut off from the others or cannot take part. What it shows is as old as its last contact."

      - alert: StrongroomNoFailureTolerated
        expr: >-
          max(strongroom_raft_failure_tolerance{job="strongroom"})
          - (max(strongroom_raft_voters{job="strongroom"})
          - count(strongroom_raft_leader_known{job="strongroom"} == 1
          and on (instance) strongroom_raft_role{job="strongroom",role!="learner"} == 1)) <= 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "One more voter lost stops all writes"
          description: "As many voting nodes are offline as the cluster tolerates, or it has too few. Run strongroom status."

      - alert: StrongroomLeaderFlapping
        expr: max(increase(strongroom_leader_changes_total{job="strongroom"}[15m])) > 4
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The leader changes often"
          description: "A slow disk, a lossy network or starved processors: compare strongroom_log_flush_duration_seconds."

      - alert: StrongroomQuarantined
        expr: strongroom_quarantined{job="strongroom"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is quarantined"
          description: "Its state is not that of the others, or its rows are damaged. It serves nobody and repairs itself from its peers; look for the cause, its disk first."

      - alert: StrongroomInDoubt
        expr: strongroom_in_doubt{job="strongroom"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not vote: its log came back with less than it had"
          description: "Look whether a disk of it is not mounted. It is filled again by itself while a majority of all voters is there without it."

      - alert: StrongroomKeysSetAside
        expr: strongroom_states_set_aside{job="strongroom"} > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has keys that the cluster lost, and cannot give them back"
          description: "Keep its disk. Without a majority it waits; otherwise its log names each key and why it is not taken."

      - alert: StrongroomQuarantineLogFilling
        expr: strongroom_quarantine_log_ratio{job="strongroom"} > 0.5
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot repair itself and will stop when its log is full"
          description: "In quarantine the log is not cut. Bring the voters back that it needs for the repair, or replace it, before it stops voting."

      - alert: StrongroomStateDiffers
        expr: strongroom_state_agreement{job="strongroom",agreement="differs"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The state of {{ $labels.instance }} differs from that of others"
          description: "If it is not quarantined, there is no majority that says which one is wrong."

      - alert: StrongroomRepaired
        expr: increase(strongroom_quarantines_total{job="strongroom"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} was quarantined within the last hour"
          description: "It may have repaired itself since; the cause may still be there."

      - alert: StrongroomApplyLag
        expr: strongroom_apply_lag_entries{job="strongroom"} > 10000
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} applies entries slower than they are committed"
          description: "{{ $value }} entries wait. Reads from this node are that much older."

      - alert: StrongroomPeerLag
        expr: strongroom_peer_lag_entries{job="strongroom"} > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.peer }} lacks {{ $value }} entries of the leader's log"
          description: "The node is offline, slow, or receiving a snapshot. Until it catches up, it cannot stand in for another node."

      - alert: StrongroomSlowDisk
        expr: >-
          histogram_quantile(0.99,
          sum by (instance, le) (rate(strongroom_log_flush_duration_seconds_bucket{job="strongroom"}[5m]))) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The log of {{ $labels.instance }} takes {{ $value }} s to reach the disk (p99)"
          description: "Every escrow waits for that on a majority of the nodes. Near the election timeout, leaders are lost."

      - alert: StrongroomLogFailed
        expr: increase(strongroom_log_flush_failures_total{job="strongroom"}[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: "The log of {{ $labels.instance }} could not be written"
          description: "The node stops after that; look at its disk before it is started again."

      - alert: StrongroomSnapshotFailing
        expr: increase(strongroom_snapshot_failures_total{job="strongroom"}[1h]) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot {{ $labels.action }} snapshots"
          description: "The log is not purged without snapshots, and a node that lags cannot catch up by one."

      - alert: StrongroomDiskLow
        expr: >-
          strongroom_disk_free_bytes{job="strongroom"} / strongroom_disk_size_bytes{job="strongroom"} < 0.10
          and strongroom_disk_free_bytes{job="strongroom"} < 10737418240
          or strongroom_disk_free_bytes{job="strongroom"} < 1073741824
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          description: "A node whose log cannot be written stops. See docs/reference/messages.md: disk full."

      - alert: StrongroomDiskFull
        expr: strongroom_disk_free_bytes{job="strongroom"} < 33554432
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: "Reveals continue on reserved space, but the node cannot store new keys. See docs/reference/messages.md: disk full."

      - alert: StrongroomOverlayFilling
        expr: strongroom_overlay_bytes{job="strongroom"} / strongroom_overlay_max_bytes{job="strongroom"} > 0.8
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The write buffer of {{ $labels.instance }} is nearly full"
          description: "The disk is too slow, or a snapshot is taking a long time. When the buffer is full, the node waits for its disk."

      - alert: StrongroomCertificateExpiring
        # As the nodes themselves have it: a fixed time before the end, or a share of a short life.
        expr: >-
          strongroom_certificate_expiry_timestamp_seconds{job="strongroom"} - time()
          < clamp_max((strongroom_certificate_expiry_timestamp_seconds{job="strongroom"}
          - strongroom_certificate_not_before_timestamp_seconds{job="strongroom"}) / 3, 30 * 86400)
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "strongroom status says whether it is the portal's certificate or the node's own, and how to renew it."

      - alert: StrongroomCertificateExpiringNow
        expr: >-
          strongroom_certificate_expiry_timestamp_seconds{job="strongroom"} - time()
          < clamp_max((strongroom_certificate_expiry_timestamp_seconds{job="strongroom"}
          - strongroom_certificate_not_before_timestamp_seconds{job="strongroom"}) / 10, 7 * 86400)
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Browsers refuse an expired portal, and a node with an expired certificate neither serves nor votes. See strongroom status."

      - alert: StrongroomCaExpiring
        expr: >-
          strongroom_ca_certificate_expiry_timestamp_seconds{job="strongroom"} - time()
          < clamp_max((strongroom_ca_certificate_expiry_timestamp_seconds{job="strongroom"}
          - strongroom_ca_certificate_not_before_timestamp_seconds{job="strongroom"}) / 3, 90 * 86400)
        labels:
          severity: warning
        annotations:
          summary: "The CA {{ $labels.subject }} expires in {{ $value | humanizeDuration }}"
          description: "Begin a change of CA (docs/servers/nodes.md), or take a CA that is no longer used out of the bundle."

      - alert: StrongroomCaExpiringNow
        expr: >-
          strongroom_ca_certificate_expiry_timestamp_seconds{job="strongroom"} - time()
          < clamp_max((strongroom_ca_certificate_expiry_timestamp_seconds{job="strongroom"}
          - strongroom_ca_certificate_not_before_timestamp_seconds{job="strongroom"}) / 10, 30 * 86400)
        labels:
          severity: critical
        annotations:
          summary: "The CA {{ $labels.subject }} expires in {{ $value | humanizeDuration }}"
          description: "With it ends every certificate it issued. Change the CA now (docs/servers/nodes.md)."

      - alert: StrongroomHandshakesFailing
        expr: sum by (instance, port) (rate(strongroom_tls_handshake_failures_total{job="strongroom"}[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "TLS handshakes fail at {{ $labels.instance }}, port {{ $labels.port }}"
          description: "An expired or revoked certificate, another CA, or somebody who has none. The node's log names each."

      - alert: StrongroomRevealsDenied
        expr: sum(increase(strongroom_reveals_total{job="strongroom",outcome="denied"}[15m])) > 10
        labels:
          severity: warning
        annotations:
          summary: "Many reveals are denied"
          description: "{{ $value }} in 15 minutes. The audit trail names who asked for what."

      - alert: StrongroomRevealsMany
        expr: sum(increase(strongroom_reveals_total{job="strongroom",outcome="granted"}[1h])) > 200
        labels:
          severity: warning
        annotations:
          summary: "Unusually many keys were shown"
          description: "{{ $value }} in an hour. Set the threshold to what your help desk does; the audit trail names who."

      - alert: StrongroomRevealsDegraded
        expr: sum(increase(strongroom_reveals_total{job="strongroom",outcome="degraded"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Keys were shown without a quorum"
          description: "{{ $value }} in 15 minutes. They come on record once there is a leader again."

      - alert: StrongroomClockSkewed
        # Past 30 s the node takes no commands and does not lead.
        expr: abs(strongroom_clock_ahead_seconds{job="strongroom"}) > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s from those of a majority of the voters"
          description: "Limits on reveals and approvals are judged by clocks. Set it right, and see that it is kept so."

      - alert: StrongroomJournalWaiting
        expr: >-
          strongroom_journal_oldest_age_seconds{job="strongroom"} > 300
          and on (instance) strongroom_raft_leader_known{job="strongroom"} == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Reveals in the journal of {{ $labels.instance }} do not come on record"
          description: "There is a leader, and the oldest is {{ $value | humanizeDuration }} old. The node's log says why."

      - alert: StrongroomJournalFilling
        expr: >-
          sum by (instance) (strongroom_journal_entries{job="strongroom",origin="own"})
          / on (instance) strongroom_journal_entries_max{job="strongroom"} > 0.5
        labels:
          severity: critical
        annotations:
          summary: "The journal of {{ $labels.instance }} fills up"
          description: "A full one means no reveal at this node until a quorum is there."

      - alert: StrongroomJournalDamaged
        expr: strongroom_journal_damaged{job="strongroom"} == 1
        labels:
          severity: critical
        annotations:
          summary: "The journal of {{ $labels.instance }} is damaged"
          description: "Without a quorum this node shows no key. See docs/reference/failures.md: a damaged journal."

      - alert: StrongroomEscrowsUnavailable
        expr: >-
          sum(rate(strongroom_escrows_total{job="strongroom",outcome=~"unavailable|failed"}[5m]))
          / sum(rate(strongroom_escrows_total{job="strongroom"}[5m])) > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Escrows do not succeed"
          description: "More than one in twenty is rejected. Agents try again by themselves, and do not encrypt meanwhile."

      # Even one, and for any reason: some clients ignore the answer and do not send their key again.
      - alert: StrongroomCheckinsRefused
        expr: sum by (reason) (increase(strongroom_checkins_refused_total{job="strongroom"}[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Check-ins were refused: {{ $labels.reason }}"
          description: "A key may be on its disk only. strongroom enrolment refused lists the devices (docs/reference/agents.md)."

      # Agents try again by themselves after an outage.
      - alert: StrongroomEnrolmentsRefused
        expr: >-
          sum by (reason) (increase(strongroom_enrolments_refused_total{job="strongroom",reason!="unavailable"}[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Enrolments were refused: {{ $labels.reason }}"
          description: "These devices escrow no key. strongroom enrolment refused lists them (docs/reference/agents.md)."

      - alert: StrongroomRequestsFailing
        expr: >-
          sum by (instance) (rate(strongroom_requests_total{job="strongroom",code=~"INTERNAL|UNKNOWN|DATA_LOSS"}[5m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} fails requests by a fault of its own"
          description: "Its log has the request id and the error of each."

      - alert: StrongroomKeysNotResealed
        expr: max(strongroom_keys_not_resealed{job="strongroom"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} keys cannot be sealed under the current data key"
          description: "The leader cannot open them; its log names them. Older data keys are kept meanwhile (docs/reference/messages.md)."

      - alert: StrongroomKeysNotOpened
        expr: strongroom_keys_not_opened{job="strongroom"} > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot decrypt {{ $value }} of the escrowed keys"
          description: "status and the node's log name them. Ask custody whether another node can decrypt them (docs/reference/messages.md)."

      - alert: StrongroomKeyringUnusable
        expr: strongroom_keyring_usable{job="strongroom"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot decrypt any keys"
          description: "status says why. Stop the node, and run strongroom restore --identity - on its host. If that does not help, replace the node (docs/reference/identity.md)."

      # Twice the longest period of a node, or two days if no node has a schedule.
      - alert: StrongroomBackupOld
        expr: >-
          time() - max(strongroom_backup_verified_timestamp_seconds{job="strongroom"})
          > 2 * (max(strongroom_backup_interval_seconds{job="strongroom"}) > 0 or vector(86400))
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "No node has a recent verified backup"
          description: "status says why backups fail. If no node has a schedule, set backup.every (docs/servers/backup.md)."

      - alert: StrongroomBackupFailing
        expr: strongroom_backup_failed{job="strongroom"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The last backup of {{ $labels.instance }} failed"
          description: "status and the node's log say why. Its last good backup stays (docs/servers/backup.md)."

      - alert: StrongroomDutyFailing
        expr: strongroom_duty_failing_seconds{job="strongroom"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The background task {{ $labels.duty }} of {{ $labels.instance }} keeps failing"
          description: "status shows its last error, and since when it fails (docs/servers/alerts.md)."

      - alert: StrongroomReceiverLagging
        expr: max(strongroom_receivers_lag_seconds{job="strongroom"}) > 300
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A receiver of notifications is more than five minutes behind"
          description: "status names it and says why. Its messages wait (docs/servers/alerts.md)."

      - alert: StrongroomReceiverNotConfigured
        expr: strongroom_receivers_not_configured{job="strongroom"} > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The settings of {{ $labels.instance }} lack a receiver of notifications"
          description: "status names it. The receiver gets nothing while that node leads (docs/servers/alerts.md)."

      - alert: StrongroomReceiverMissedMessages
        expr: max(strongroom_receivers_missed_timestamp_seconds{job="strongroom"} > 0) > time() - 3600
        labels:
          severity: warning
        annotations:
          summary: "A notification was given up within the last hour"
          description: "status and the leader's log say which, and why (docs/servers/alerts.md)."

      - alert: StrongroomDrillFailed
        expr: max(strongroom_backup_drills_failed{job="strongroom"}) > 0
        labels:
          severity: critical
        annotations:
          summary: "A node could not restore its newest backup"
          description: "status says why. Fix that, and run backup drill at that node (docs/servers/backup.md)."

      - alert: StrongroomVersionsDiffer
        expr: count(count by (version) (strongroom_build_info{job="strongroom"})) > 1
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "Nodes run different releases"
          description: "An upgrade was not finished: commands of the newer release stay off until it is."
