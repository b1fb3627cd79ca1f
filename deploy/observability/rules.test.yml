# What each alert of rules.yml fires on, and what it leaves alone: promtool test rules rules.test.yml
rule_files:
  - rules.yml

evaluation_interval: 1m

tests:
  - name: an installation that is well fires nothing
    interval: 1m
    input_series:
      - { series: 'up{job="strongroom-agent",instance="a1"}', values: '1x480' }
      - { series: 'strongroom_backup_failures_total{source="s1",site="x",region="r",instance="m1"}', values: '0x200 3x280' }
      - { series: 'strongroom_backup_successes_total{source="s1",site="x",region="r",instance="m1"}', values: '0+1x480' }
      - { series: 'strongroom_sources_unattended{instance="m1"}', values: '0x480' }
      - { series: 'strongroom_raft_has_leader{job="c",instance="m1"}', values: '1x480' }
      - { series: 'strongroom_raft_has_leader{job="c",instance="m2"}', values: '0x480' }
      - { series: 'strongroom_raft_apply_lag_entries{instance="m1"}', values: '3x480' }
      - { series: 'strongroom_raft_rows_unflushed{instance="m1"}', values: '0x480' }
      - { series: 'strongroom_raft_flush_age_seconds{instance="m1"}', values: '0+60x480' }
      - { series: 'strongroom_denials_closed{instance="m1"}', values: '0x480' }
      - { series: 'strongroom_raft_is_cut_off{instance="m1"}', values: '0x480' }
      - { series: 'strongroom_coordinator_issuer_expires_seconds{instance="m1"}', values: '7776000-60x480' }
      - { series: 'strongroom_coordinator_clock_error_seconds{instance="m1"}', values: '0x480' }
      - { series: 'strongroom_certificate_expires_seconds{job="c",instance="m1"}', values: '43200-60x360 43200-60x120' }
      - { series: 'strongroom_spool_oldest_age_seconds{instance="a1"}', values: '0+60x300 0x180' }
      # A first snapshot that is larger than the spool goes through it.
      - { series: 'strongroom_spool_bytes{job="a",instance="a1"}', values: '99x480' }
      - { series: 'strongroom_spool_bytes_max{job="a",instance="a1"}', values: '100x480' }
      - { series: 'strongroom_agent_bytes_sent_total{job="a",instance="a1"}', values: '0+1000x480' }
      - { series: 'strongroom_depot_bytes{instance="d1"}', values: '50x480' }
      - { series: 'strongroom_depot_capacity_bytes{instance="d1"}', values: '100x480' }
      - { series: 'strongroom_depot_free_bytes{instance="d1"}', values: '60x480' }
      - { series: 'strongroom_depot_refusals_total{job="d",instance="d1",code="SR0012"}', values: '0+1x10 10x470' }
    promql_expr_test:
      - { expr: 'ALERTS', eval_time: 3h, exp_samples: [] }
      - { expr: 'ALERTS', eval_time: 8h, exp_samples: [] }

  - name: a promise that is broken for a quarter of an hour
    interval: 1m
    input_series:
      - { series: 'strongroom_rpo_debt_seconds{source="s1",site="x",region="r",instance="m1"}', values: '0x5 60+60x40' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: [] }
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 25m
        exp_samples:
          - { labels: 'ALERTS{alertname="StrongroomPromiseBroken",alertstate="firing",severity="critical",source="s1",site="x",region="r"}', value: 1 }

  - name: failures without a success, as two leaders have noted them
    interval: 1m
    input_series:
      - { series: 'strongroom_backup_failures_total{source="s1",site="x",region="r",instance="m1"}', values: '0+1x2 2x60' }
      - { series: 'strongroom_backup_failures_total{source="s1",site="x",region="r",instance="m2"}', values: '0x10 0+1x2 2x50' }
      - { series: 'strongroom_backup_successes_total{source="s1",site="x",region="r",instance="m1"}', values: '7x60' }
    promql_expr_test:
      - { expr: 'count by (alertname, source) (ALERTS{alertstate="firing"})', eval_time: 30m, exp_samples: [{ labels: '{alertname="StrongroomBackupsFail",source="s1"}', value: 1 }] }

  - name: sources without an agent
    interval: 1m
    input_series:
      - { series: 'strongroom_sources_unattended{instance="m1"}', values: '2x40' }
    promql_expr_test:
      - { expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 35m, exp_samples: [{ labels: '{alertname="StrongroomSourcesUnattended"}', value: 1 }] }

  - name: snapshots that wait for seven hours
    interval: 1m
    input_series:
      - { series: 'strongroom_spool_oldest_age_seconds{instance="a1"}', values: '0+60x420' }
    promql_expr_test:
      - { expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})', eval_time: 7h, exp_samples: [{ labels: '{alertname="StrongroomSnapshotsWait",instance="a1"}', value: 1 }] }

  - name: an upload that is too slow for its window, one that is not, and one whose source may always run
    interval: 1m
    input_series:
      - { series: 'strongroom_agent_upload_left_seconds{job="a",instance="a1",source="s1"}', values: '9000-60x40' }
      - { series: 'strongroom_agent_window_left_seconds{job="a",instance="a1",source="s1"}', values: '7200-60x40' }
      - { series: 'strongroom_agent_upload_left_seconds{job="a",instance="a1",source="s2"}', values: '600-10x40' }
      - { series: 'strongroom_agent_window_left_seconds{job="a",instance="a1",source="s2"}', values: '7200-60x40' }
      - { series: 'strongroom_agent_upload_left_seconds{job="a",instance="a1",source="s3"}', values: '9000x40' }
    promql_expr_test:
      - { expr: 'count by (alertname, source) (ALERTS{alertstate="firing"})', eval_time: 30m, exp_samples: [{ labels: '{alertname="StrongroomUploadOutlastsWindow",source="s1"}', value: 1 }] }

  - name: full spools that nothing leaves, by their own bound and by their volume's
    interval: 1m
    input_series:
      - { series: 'strongroom_spool_bytes{job="a",instance="a1"}', values: '99x40' }
      - { series: 'strongroom_spool_bytes_max{job="a",instance="a1"}', values: '100x40' }
      - { series: 'strongroom_agent_bytes_sent_total{job="a",instance="a1"}', values: '5x40' }
      - { series: 'strongroom_spool_free_bytes{job="a",instance="a2"}', values: '0x40' }
      - { series: 'strongroom_agent_bytes_sent_total{job="a",instance="a2"}', values: '0x40' }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="StrongroomSpoolFull",instance="a1"}', value: 1 }
          - { labels: '{alertname="StrongroomSpoolFull",instance="a2"}', value: 1 }

  - name: depots that are full, by their own bound and by their volume's
    interval: 1m
    input_series:
      - { series: 'strongroom_depot_bytes{instance="d1"}', values: '90x40' }
      - { series: 'strongroom_depot_free_bytes{instance="d1"}', values: '500x40' }
      - { series: 'strongroom_depot_capacity_bytes{instance="d1"}', values: '100x40' }
      - { series: 'strongroom_depot_bytes{instance="d2"}', values: '20x40' }
      - { series: 'strongroom_depot_free_bytes{instance="d2"}', values: '5x40' }
      - { series: 'strongroom_depot_capacity_bytes{instance="d2"}', values: '100x40' }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="StrongroomDepotFull",instance="d1"}', value: 1 }
          - { labels: '{alertname="StrongroomDepotFull",instance="d2"}', value: 1 }

  - name: a depot that refuses again and again
    interval: 1m
    input_series:
      - { series: 'strongroom_depot_refusals_total{job="d",instance="d1",code="SR0078"}', values: '0+1x60' }
    promql_expr_test:
      - { expr: 'count by (alertname, code) (ALERTS{alertstate="firing"})', eval_time: 40m, exp_samples: [{ labels: '{alertname="StrongroomDepotRefuses",code="SR0078"}', value: 1 }] }

  - name: a depot that can't show what it has signed for
    interval: 1m
    input_series:
      - { series: 'strongroom_depot_challenges_total{job="d",instance="d1",depot="02",result="kept"}', values: '0+1x60' }
      - { series: 'strongroom_depot_challenges_total{job="d",instance="d1",depot="03",result="lost"}', values: '_x30 1x30' }
    promql_expr_test:
      - { expr: 'count by (alertname, depot) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [] }
      - { expr: 'count by (alertname, depot) (ALERTS{alertstate="firing"})', eval_time: 40m, exp_samples: [{ labels: '{alertname="StrongroomDepotLacksPacks",depot="03"}', value: 1 }] }

  - name: no member of the coordinator answers
    interval: 1m
    input_series:
      - { series: 'strongroom_raft_has_leader{job="c",instance="m1"}', values: '1x5 stale' }
      - { series: 'up{job="strongroom-coordinator",instance="m1"}', values: '1x5 0x10' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 8m, exp_samples: [] }
      - expr: 'ALERTS{alertstate="firing",severity="critical"}'
        eval_time: 12m
        exp_samples:
          - { labels: 'ALERTS{alertname="StrongroomCoordinatorDown",alertstate="firing",severity="critical"}', value: 1 }

  - name: a group without a leader, in the words that a person reads
    interval: 1m
    input_series:
      - { series: 'strongroom_raft_has_leader{job="strongroom-coordinator",instance="m1"}', values: '1 0x10' }
      - { series: 'strongroom_raft_has_leader{job="strongroom-coordinator",instance="m2"}', values: '0x10' }
    alert_rule_test:
      - { alertname: StrongroomNoLeader, eval_time: 1m, exp_alerts: [] }
      - alertname: StrongroomNoLeader
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, job: strongroom-coordinator }
            exp_annotations:
              summary: "The coordinator has no leader"
              description: "No run is ordered and no snapshot becomes protected. Start members until a majority runs."
              runbook: docs/runbooks/alerts.md#strongroomnoleader

  - name: members that do not keep up, with the log and with the disk
    interval: 1m
    input_series:
      - { series: 'strongroom_raft_apply_lag_entries{instance="m1"}', values: '20000x20' }
      - { series: 'strongroom_raft_rows_unflushed{instance="m2"}', values: '7x20' }
      - { series: 'strongroom_raft_flush_age_seconds{instance="m2"}', values: '0+60x20' }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="StrongroomMemberBehind",instance="m1"}', value: 1 }
          - { labels: '{alertname="StrongroomMemberBehind",instance="m2"}', value: 1 }

  - name: members that let nobody in
    interval: 1m
    input_series:
      - { series: 'strongroom_denials_closed{instance="m1"}', values: '1x20' }
      - { series: 'strongroom_raft_is_cut_off{instance="m2"}', values: '1x20' }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="StrongroomNobodyLetIn",instance="m1"}', value: 1 }
          - { labels: '{alertname="StrongroomNobodyLetIn",instance="m2"}', value: 1 }

  - name: ends of an issuer and of a certificate, a wrong clock, and a daemon that is gone
    interval: 1m
    input_series:
      - { series: 'strongroom_coordinator_issuer_expires_seconds{instance="m1"}', values: '1728000x20' }
      - { series: 'strongroom_certificate_expires_seconds{job="strongroom-agent",instance="a1"}', values: '7200x20' }
      - { series: 'strongroom_coordinator_clock_error_seconds{instance="m2"}', values: '90x20' }
      - { series: 'up{job="strongroom-depot",instance="d1"}', values: '0x20' }
      - { series: 'strongroom_role_up{instance="h1",role="depot"}', values: '0x20' }
      - { series: 'up{job="other",instance="x"}', values: '0x20' }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="StrongroomIssuerEnds",instance="m1"}', value: 1 }
          - { labels: '{alertname="StrongroomCertificateEnds",instance="a1"}', value: 1 }
          - { labels: '{alertname="StrongroomClockWrong",instance="m2"}', value: 1 }
          - { labels: '{alertname="StrongroomDown",instance="d1"}', value: 1 }
          - { labels: '{alertname="StrongroomDown",instance="h1"}', value: 1 }

  - name: a host whose clock is surely wrong, and one that can't tell
    interval: 1m
    input_series:
      - { series: 'strongroom_clock_offset_seconds{instance="a1"}', values: '-8x20' }
      - { series: 'strongroom_clock_error_seconds{instance="a1"}', values: '0.01x20' }
      - { series: 'strongroom_clock_offset_seconds{instance="a2"}', values: '8x20' }
      - { series: 'strongroom_clock_error_seconds{instance="a2"}', values: '9x20' }
    promql_expr_test:
      - { expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: [{ labels: '{alertname="StrongroomHostClockWrong",instance="a1"}', value: 1 }] }

  - name: a depot that never answers a challenge, and one that does now and then
    interval: 1m
    input_series:
      - { series: 'strongroom_depot_challenges_total{job="d",instance="d1",depot="02",result="silent"}', values: '0+1x90' }
      - { series: 'strongroom_depot_challenges_total{job="d",instance="d1",depot="03",result="silent"}', values: '0+1x90' }
      - { series: 'strongroom_depot_challenges_total{job="d",instance="d1",depot="03",result="kept"}', values: '0+1x90' }
    promql_expr_test:
      - { expr: 'count by (alertname, depot) (ALERTS{alertstate="firing"})', eval_time: 80m, exp_samples: [{ labels: '{alertname="StrongroomDepotProvesNothing",depot="02"}', value: 1 }] }

  - name: a region that stays down and copies that stay missing, beside ones that come back
    interval: 1m
    input_series:
      - { series: 'strongroom_liveness{kind="region",name="a",region="a",state="down"}', values: '1x90' }
      - { series: 'strongroom_liveness{kind="depot",name="d",region="b",state="down"}', values: '1x90' }
      - { series: 'strongroom_copies_required{source="01",region="a"}', values: '2x90' }
      - { series: 'strongroom_copies_reachable{source="01",region="a"}', values: '1x90' }
      - { series: 'strongroom_copies_required{source="02",region="b"}', values: '2x90' }
      - { series: 'strongroom_copies_reachable{source="02",region="b"}', values: '1x15 2x75' }
    promql_expr_test:
      - { expr: 'count by (region) (ALERTS{alertstate="firing",alertname="StrongroomRegionDown"})', eval_time: 5m, exp_samples: [{ labels: '{region="a"}', value: 1 }] }
      - { expr: 'count by (source) (ALERTS{alertstate="firing",alertname="StrongroomCopiesMissing"})', eval_time: 70m, exp_samples: [{ labels: '{source="01"}', value: 1 }] }

  - name: damage that stays and a scrub that stands still, beside a depot that mends itself and catches up
    interval: 1m
    input_series:
      - { series: 'strongroom_scrub_damaged_files{instance="d1"}', values: '1x400' }
      - { series: 'strongroom_scrub_damaged_files{instance="d2"}', values: '0x20 3x20 0x360' }
      - { series: 'strongroom_scrub_late_seconds{instance="d3"}', values: '90000+60x400' }
      - { series: 'strongroom_scrub_late_seconds{instance="d2"}', values: '400000-1000x400' }
    promql_expr_test:
      - { expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})', eval_time: 40m, exp_samples: [{ labels: '{alertname="StrongroomDepotDamaged",instance="d1"}', value: 1 }] }
      - { expr: 'count by (instance) (ALERTS{alertstate="firing",alertname="StrongroomScrubLate"})', eval_time: 390m, exp_samples: [{ labels: '{instance="d3"}', value: 1 }] }

  - name: a suspect snapshot that stays open, beside one that is closed
    interval: 1m
    input_series:
      - { series: 'strongroom_suspect_snapshots{source="01"}', values: '0x5 1x20' }
      - { series: 'strongroom_suspect_snapshots{source="02"}', values: '1x5 0x20' }
    promql_expr_test:
      - { expr: 'count by (source) (ALERTS{alertstate="firing",alertname="StrongroomSuspectSnapshot"})', eval_time: 10m, exp_samples: [{ labels: '{source="01"}', value: 1 }] }
