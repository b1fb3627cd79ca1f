# Prometheus alerts for Strongroom. `critical` means that data may be lost if nobody acts today; `warning`, that a backup
# policy will be breached if nobody does within days. Each has a section in docs/runbooks/alerts.md.
groups:
  - name: strongroom-protection
    rules:
      - alert: StrongroomPromiseBroken
        expr: max by (source, site, region) (strongroom_rpo_debt_seconds) > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "Source {{ $labels.source }} in {{ $labels.site }} has missed its RPO"
          description: "Its backup is {{ $value | humanizeDuration }} overdue. For the reason, run strongroom status."
          runbook: docs/runbooks/alerts.md#strongroompromisebroken
      - alert: StrongroomBackupsFail
        expr: |
          sum by (source, site, region) (increase(strongroom_backup_failures_total[6h])) > 2
            unless sum by (source, site, region) (increase(strongroom_backup_successes_total[6h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Backups of source {{ $labels.source }} in {{ $labels.site }} keep failing"
          description: "None has succeeded for six hours. For the reason, run strongroom status, or read the agent's log."
          runbook: docs/runbooks/alerts.md#strongroombackupsfail
      - alert: StrongroomSourcesUnattended
        expr: max(strongroom_sources_unattended) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} sources have no connected agent"
          description: "Their agents are down, or can't reach the coordinator and follow the last backup policy that they received. Start them, or repair the network."
          runbook: docs/runbooks/alerts.md#strongroomsourcesunattended
      - alert: StrongroomRegionDown
        expr: max by (region) (strongroom_liveness{kind="region", state="down"}) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No agent or depot in region {{ $labels.region }} responds"
          description: "See what a failover would do: strongroom failover plan --region {{ $labels.region }}."
          runbook: docs/runbooks/alerts.md#strongroomregiondown
      - alert: StrongroomCopiesMissing
        expr: max by (source, site, region) (strongroom_copies_required - strongroom_copies_reachable) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The newest snapshot of source {{ $labels.source }} has too few reachable copies"
          description: "A depot is down or full, and no other has taken its place. Run strongroom status."
          runbook: docs/runbooks/alerts.md#strongroomcopiesmissing
      - alert: StrongroomSuspectSnapshot
        expr: max by (source, site, region) (strongroom_suspect_snapshots) > 0
        labels: { severity: warning }
        annotations:
          summary: "Source {{ $labels.source }} has a suspect snapshot"
          description: "A backup has found an unusual change. strongroom status shows how to revert or accept it."
          runbook: docs/runbooks/alerts.md#strongroomsuspectsnapshot

  - name: strongroom-agents
    rules:
      - alert: StrongroomSnapshotsWait
        expr: strongroom_spool_oldest_age_seconds > 6 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Snapshots on {{ $labels.instance }} have waited for depots for {{ $value | humanizeDuration }}"
          description: "They may exist only on that host. strongroom_agent_sources_held_up has the error code of their upload."
          runbook: docs/runbooks/alerts.md#strongroomsnapshotswait
      - alert: StrongroomSpoolFull
        expr: |
          (strongroom_spool_bytes > 0.9 * strongroom_spool_bytes_max or strongroom_spool_free_bytes == 0)
            and on (job, instance) increase(strongroom_agent_bytes_sent_total[15m]) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The spool on {{ $labels.instance }} is full, and is not being uploaded"
          description: "No more snapshots are taken on this host. Restore uploads to a depot, or enlarge the spool."
          runbook: docs/runbooks/alerts.md#strongroomspoolfull
      - alert: StrongroomUploadOutlastsWindow
        expr: strongroom_agent_upload_left_seconds > on (job, instance, source) strongroom_agent_window_left_seconds
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The upload of source {{ $labels.source }} from {{ $labels.instance }} will continue after its backup window"
          description: "At the rate of the last minute, it will take another {{ $value | humanizeDuration }}."
          runbook: docs/runbooks/alerts.md#strongroomuploadoutlastswindow

  - name: strongroom-depots
    rules:
      - alert: StrongroomDepotFull
        expr: |
          strongroom_depot_bytes > 0.85 * strongroom_depot_capacity_bytes
            or strongroom_depot_free_bytes < 0.1 * strongroom_depot_capacity_bytes
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The depot on {{ $labels.instance }} is nearly full"
          description: "Give it a larger volume and a larger capacity_bytes, or add a depot that the same policies allow."
          runbook: docs/runbooks/alerts.md#strongroomdepotfull
      - alert: StrongroomDepotRefuses
        expr: sum by (job, instance, code) (increase(strongroom_depot_refusals_total[1h])) > 20
        labels: { severity: warning }
        annotations:
          summary: "The depot on {{ $labels.instance }} refuses uploads ({{ $labels.code }})"
          description: "docs/errors says what {{ $labels.code }} means. The depot's log names the agent. One that uploads for another agent's sources may be compromised."
          runbook: docs/runbooks/alerts.md#strongroomdepotrefuses
      - alert: StrongroomDepotLacksPacks
        # What is counted for the first time has not increased yet.
        expr: |
          sum by (job, depot) (increase(strongroom_depot_challenges_total{result="lost"}[1h])) > 0
            or sum by (job, depot) (
              strongroom_depot_challenges_total{result="lost"}
                unless strongroom_depot_challenges_total{result="lost"} offset 1h
            ) > 0
        labels: { severity: critical }
        annotations:
          summary: "The depot {{ $labels.depot }} lacks packs that it has signed for"
          description: "It failed another depot's challenge. It repairs its copy if another depot has one; check its log and its disk."
          runbook: docs/runbooks/alerts.md#strongroomdepotlackspacks
      - alert: StrongroomDepotProvesNothing
        expr: |
          sum by (job, depot) (increase(strongroom_depot_challenges_total{result="silent"}[1h])) > 0
            unless sum by (job, depot) (increase(strongroom_depot_challenges_total{result="kept"}[1h])) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The depot {{ $labels.depot }} answers no challenge"
          description: "For an hour, no other depot could check its copies. Check that it runs, and that the other depots reach it."
          runbook: docs/runbooks/alerts.md#strongroomdepotprovesnothing
      - alert: StrongroomDepotDamaged
        expr: strongroom_scrub_damaged_files > 0
        for: 30m
        labels: { severity: critical }
        annotations:
          summary: "The depot on {{ $labels.instance }} has damaged files that it can't replace"
          description: "No other depot has supplied intact ones. strongroom status shows which sources are affected."
          runbook: docs/runbooks/alerts.md#strongroomdepotdamaged
      - alert: StrongroomScrubLate
        expr: strongroom_scrub_late_seconds > 86400
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "The scrub of the depot on {{ $labels.instance }} is behind its 30-day schedule"
          description: "Corruption there is found late. Check the scrub's progress and the disk."
          runbook: docs/runbooks/alerts.md#strongroomscrublate

  - name: strongroom-coordinator
    rules:
      - alert: StrongroomNoLeader
        expr: max by (job) (strongroom_raft_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The coordinator has no leader"
          description: "No run is ordered and no snapshot becomes protected. Start members until a majority runs."
          runbook: docs/runbooks/alerts.md#strongroomnoleader
      - alert: StrongroomCoordinatorDown
        # A Prometheus that runs beside an agent or a depot has no such job, and stays quiet.
        expr: absent(strongroom_raft_has_leader) and on () up{job="strongroom-coordinator"}
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No member of the coordinator answers"
          description: "No backup is scheduled by the coordinator, and the alerts on backups can't fire. Start the members, or check that Prometheus reaches them."
          runbook: docs/runbooks/alerts.md#strongroomcoordinatordown
      - alert: StrongroomMemberBehind
        expr: |
          strongroom_raft_apply_lag_entries > 10000
            or (strongroom_raft_rows_unflushed > 0 and strongroom_raft_flush_age_seconds > 300)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The coordinator member on {{ $labels.instance }} is lagging"
          description: "Check whether its disk is full or slow. If it stays behind, replace it."
          runbook: docs/runbooks/alerts.md#strongroommemberbehind
      - alert: StrongroomNobodyLetIn
        expr: strongroom_denials_closed == 1 or strongroom_raft_is_cut_off == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The coordinator member on {{ $labels.instance }} refuses all agents, depots and operators"
          description: "It has no contact with a leader, or can't read the deny list. Its /readyz says which."
          runbook: docs/runbooks/alerts.md#strongroomnobodyletin
      - alert: StrongroomIssuerEnds
        expr: strongroom_coordinator_issuer_expires_seconds < 21 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The issuer of the member on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Renew it: strongroom coordinator issuer renew --root-key FILE. Without a valid issuer, all backups stop."
          runbook: docs/runbooks/alerts.md#strongroomissuerends

  - name: strongroom-hosts
    rules:
      - alert: StrongroomDown
        expr: up{job=~"strongroom-.+"} == 0 or strongroom_role_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} on {{ $labels.instance }} does not answer"
          description: "Check its service and its log, and start it again."
          runbook: docs/runbooks/alerts.md#strongroomdown
      - alert: StrongroomCertificateEnds
        expr: strongroom_certificate_expires_seconds < 4 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.job }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "It should have been renewed hours ago. Check that the host reaches a member that has an issuer; after 400 days it needs a token."
          runbook: docs/runbooks/alerts.md#strongroomcertificateends
      - alert: StrongroomClockWrong
        expr: strongroom_coordinator_clock_error_seconds > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock on {{ $labels.instance }} is wrong by {{ $value | humanizeDuration }}"
          description: "Enable NTP on that host. No snapshot is lost, but their times are less precise."
          runbook: docs/runbooks/alerts.md#strongroomclockwrong
      - alert: StrongroomHostClockWrong
        expr: abs(strongroom_clock_offset_seconds) - strongroom_clock_error_seconds > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong by {{ $value | humanizeDuration }} or more"
          description: "Backups continue, and their time intervals are correct. Enable NTP on that host."
          runbook: docs/runbooks/alerts.md#strongroomhostclockwrong
