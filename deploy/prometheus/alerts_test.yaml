# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: an import that drains and a single takeover wake nobody
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_pending_events{database="shop", topic="orders"}', values: 10000+0x10 stale}
      - {series: 'outbox_oldest_pending_seconds{database="shop", topic="orders"}', values: 0+20x10 stale}
      - {series: 'outbox_lease_losses_total{database="shop"}', values: 0+0x5 1+0x24}
      - {series: 'outbox_disk_bytes{database="shop"}', values: 90+0x30}
      - {series: 'outbox_disk_budget_bytes{database="shop"}', values: 100+0x30}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 25m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: one old event is one alert, also when another relay comes to report it
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_oldest_pending_seconds{database="shop", topic="orders", instance="a"}', values: 0+60x7 stale}
      - {series: 'outbox_oldest_pending_seconds{database="shop", topic="orders", instance="b"}', values: _x8 480+60x5 stale}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 8m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxEventsLate"}', value: 1}
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
    alert_rule_test:
      - eval_time: 8m
        alertname: OutboxEventsLate
        exp_alerts:
          - exp_labels: {severity: critical, database: shop, topic: orders}
            exp_annotations:
              summary: An event of orders in shop has waited for 8m 0s.
              runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxeventslate

  - name: the relays of one database are gone, then all
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_database_up{database="bills"}', values: 1 1 stale}
      - {series: 'outbox_blocked_keys{database="bills"}', values: 0 0 stale}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 25m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxUnwatched"}', value: 1}
      - eval_time: 45m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxNoRelay"}', value: 1}
          - {labels: '{alertname="OutboxUnwatched"}', value: 2}

  - name: the database is down
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 0+0x30}
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxDatabaseDown"}', value: 1}
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxDatabaseDown"}', value: 1}
          - {labels: '{alertname="OutboxUnwatched"}', value: 1}

  - name: a long outage of a broker
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_destination_down_seconds{database="shop", broker="main", destination="orders"}', values: 0+60x30}
      - {series: 'outbox_pending_events{database="shop", topic="orders"}', values: 10000+0x30}
      - {series: 'outbox_disk_bytes{database="shop"}', values: 90+5x30}
      - {series: 'outbox_disk_budget_bytes{database="shop"}', values: 100+0x30}
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxDestinationDown"}', value: 1}
          - {labels: '{alertname="OutboxBacklogLarge"}', value: 1}
          - {labels: '{alertname="OutboxOverDiskBudget"}', value: 1}

  - name: a standby that cannot deliver fires, and the relay that has the lanes does not
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop",instance="a"}', values: 1+0x30}
      - {series: 'outbox_lanes{database="shop",instance="a"}', values: 256+0x30}
      - {series: 'outbox_lanes{database="shop",instance="b"}', values: 128 0+0x29}
      - {series: 'outbox_destination_down_seconds{database="shop",instance="a",broker="mail"}', values: 0+60x30}
      - {series: 'outbox_destination_down_seconds{database="shop",instance="b",broker="hooks"}', values: 0+60x30}
    promql_expr_test:
      - eval_time: 4m
        expr: ALERTS{alertname="OutboxStandbyCannotDeliver"}
        exp_samples: []
      - eval_time: 8m
        expr: count by (instance) (ALERTS{alertname="OutboxStandbyCannotDeliver",alertstate="firing"})
        exp_samples:
          - {labels: '{instance="b"}', value: 1}

  - name: lanes that stay without an owner fire, and lanes that move do not
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_unowned_lanes{database="shop"}', values: 0 128 0+0x3 128+0x20}
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 8m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxLanesUnowned"}', value: 1}

  - name: relays that keep conflicting fire, and a rollout does not
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x40}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x40}
      - {series: 'outbox_conflicting_relays{database="shop"}', values: 1+0x10 0+0x3 1+0x25}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 35m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxRelaysConflict"}', value: 1}

  - name: events that cannot leave
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 1+0x30}
      - {series: 'outbox_dead_events{database="shop", topic="orders"}', values: 1+0x30}
      - {series: 'outbox_topics_without_route{database="shop"}', values: 1+0x30}
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxKeysBlocked"}', value: 1}
          - {labels: '{alertname="OutboxDeadLetters"}', value: 1}
          - {labels: '{alertname="OutboxTopicWithoutRoute"}', value: 1}

  - name: a new dead letter fires although the gauge is at its bound
    interval: 1m
    input_series:
      - {series: 'outbox_dead_events{database="shop", topic="orders"}', values: 10000+0x40}
      - {series: 'outbox_dead_total{database="shop"}', values: 7+0x10 8+0x30}
    promql_expr_test:
      - eval_time: 12m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*DeadLetters"})
        exp_samples:
          - {labels: '{alertname="OutboxDeadLetters"}', value: 1}
          - {labels: '{alertname="OutboxNewDeadLetters"}', value: 1}
      - eval_time: 30m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*DeadLetters"})
        exp_samples:
          - {labels: '{alertname="OutboxDeadLetters"}', value: 1}

  - name: rows that stay left out fire, and rows that are left out briefly do not
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_left_out_events{database="shop"}', values: 2+0x3 0+0x5 30+0x20}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxRowsLeftOut"}', value: 1}

  - name: a table loses its trigger, gets it back, and is backfilled
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_capture_problems{database="shop", problem="not_captured"}', values: 0 0 1 1 0 0 0 0}
      - {series: 'outbox_capture_problems{database="shop", problem="missed_rows"}', values: 0 0 0 0 1 1 0 0}
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 2m
        expr: count by (alertname, problem) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxRowsNotCaptured", problem="not_captured"}', value: 1}
      - eval_time: 5m
        expr: count by (alertname, problem) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxRowsNotCaptured", problem="missed_rows"}', value: 1}
      - eval_time: 7m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: the schema of one tenant cannot be read
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_schemas_in_trouble{database="shop"}', values: 1+0x30}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxSchemasInTrouble"}', value: 1}

  - name: events on the old server
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_old_server_events{database="shop"}', values: 7+0x30}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxEventsOnOldServer"}', value: 1}

  - name: a gap in a SQL inbox, until it is acknowledged
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_inbox_gaps{database="shop"}', values: 1+0x5 0+0x24}
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxInboxGap"}', value: 1}
      - eval_time: 7m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: counters that rise
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x30}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x30}
      - {series: 'outbox_history_lost_total{database="shop"}', values: 0+1x30}
      - {series: 'outbox_lease_losses_total{database="shop"}', values: 0+1x30}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxHistoryLost"}', value: 1}
          - {labels: '{alertname="OutboxLeasesLost"}', value: 1}

  - name: a partition cannot be dropped
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x40}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x40}
      - {series: 'outbox_housekeeping_findings{database="shop"}', values: 1+0x40}
    promql_expr_test:
      - eval_time: 35m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxHousekeepingHindered"}', value: 1}

  - name: a refused reload that nobody corrects
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x40}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x40}
      - {series: 'outbox_config_last_reload_successful{instance="corrected"}', values: 1 0 0 1+0x37}
      - {series: 'outbox_config_last_reload_successful{instance="forgotten"}', values: 1 0+0x39}
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxReloadRefused"}', value: 1}

  - name: the log cannot be tailed
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x40}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x40}
      - {series: 'outbox_tail_fallback{database="shop", reason="replication right"}', values: 1+0x40}
    promql_expr_test:
      - eval_time: 35m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxNotTailing"}', value: 1}

  - name: a consumer with a short outage and a backlog that drains wakes nobody
    interval: 1m
    input_series:
      - {series: 'inbox_source_up{consumer="billing"}', values: 1 1 0 0 0 1+0x25}
      - {series: 'inbox_database_up{consumer="billing"}', values: 1 0 0 1+0x27}
      - {series: 'inbox_source_backlog_messages{consumer="billing"}', values: 20000-1000x20}
      - {series: 'inbox_source_removed_total{consumer="billing"}', values: 0+0x30}
      - {series: 'inbox_dead_total{consumer="billing"}', values: 0+0x30}
      - {series: 'inbox_lag_seconds_sum{consumer="billing"}', values: 0+60x30}
      - {series: 'inbox_lag_seconds_count{consumer="billing"}', values: 0+60x30}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples: []

  - name: one of two consumer processes is cut off
    interval: 1m
    input_series:
      - {series: 'inbox_source_up{consumer="billing", instance="a"}', values: 1+0x10}
      - {series: 'inbox_source_up{consumer="billing", instance="b"}', values: 0+0x10}
      - {series: 'inbox_database_up{consumer="billing"}', values: 0+0x10}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples:
          - {labels: '{alertname="ConsumerSourceDown"}', value: 1}
          - {labels: '{alertname="ConsumerDatabaseDown"}', value: 1}

  - name: the processes of a consumer end one after the other
    interval: 1m
    input_series:
      - {series: 'inbox_source_up{consumer="billing", instance="a"}', values: 1+0x5 stale}
      - {series: 'inbox_source_up{consumer="billing", instance="b"}', values: 1+0x30 stale}
    promql_expr_test:
      - eval_time: 35m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples: []
      - eval_time: 45m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples:
          - {labels: '{alertname="ConsumerAbsent"}', value: 1}

  - name: a consumer falls behind
    interval: 1m
    input_series:
      - {series: 'inbox_source_backlog_messages{consumer="billing"}', values: 10000+100x20}
      - {series: 'inbox_lag_seconds_sum{consumer="billing"}', values: 0+6000x20}
      - {series: 'inbox_lag_seconds_count{consumer="billing"}', values: 0+10x20}
    promql_expr_test:
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples:
          - {labels: '{alertname="ConsumerBacklogLarge"}', value: 1}
          - {labels: '{alertname="ConsumerEventsLate"}', value: 1}

  - name: losses before the first scrape count like later ones, for an hour
    interval: 1m
    input_series:
      - {series: 'inbox_source_removed_total{consumer="billing"}', values: 7+0x140}
      - {series: 'inbox_dead_total{consumer="billing"}', values: 0+0x69 1+0x70}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples:
          - {labels: '{alertname="ConsumerMessagesRemoved"}', value: 1}
      - eval_time: 75m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples:
          - {labels: '{alertname="ConsumerDeadLetters"}', value: 1}
      - eval_time: 135m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples: []

  - name: a watch that starts and then keeps up wakes nobody
    interval: 1m
    input_series:
      - {series: 'postrider_reconcile_proven_until_timestamp_seconds{database="shop", consumer="billing"}', values: 0+60x70 0+0x4 4500+60x30}
      - {series: 'postrider_reconcile_missing_events{database="shop", consumer="billing"}', values: 0+0x100}
      - {series: 'postrider_reconcile_unknown_events{database="shop", consumer="billing"}', values: 0+0x100}
    promql_expr_test:
      - eval_time: 75m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples: []
      - eval_time: 100m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples: []

  - name: missing and unknown events hold the proof back
    interval: 1m
    input_series:
      - {series: 'postrider_reconcile_proven_until_timestamp_seconds{database="shop", consumer="billing"}', values: 60+0x90}
      - {series: 'postrider_reconcile_missing_events{database="shop", consumer="billing"}', values: 3+0x90}
      - {series: 'postrider_reconcile_unknown_events{database="shop", consumer="billing"}', values: 2+0x90}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples:
          - {labels: '{alertname="ReconcileEventsMissing"}', value: 1}
          - {labels: '{alertname="ReconcileEventsUnknown"}', value: 1}
      - eval_time: 80m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples:
          - {labels: '{alertname="ReconcileEventsMissing"}', value: 1}
          - {labels: '{alertname="ReconcileEventsUnknown"}', value: 1}
          - {labels: '{alertname="ReconcileProofOld"}', value: 1}

  - name: a watch ends
    interval: 1m
    input_series:
      - {series: 'postrider_reconcile_proven_until_timestamp_seconds{database="shop", consumer="billing"}', values: 0+60x5 stale}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples: []
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="OutboxNoRelay"})
        exp_samples:
          - {labels: '{alertname="ReconcileAbsent"}', value: 1}

  - name: customers raise nothing, but the relay's failures and other dead letters do
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x40 0+0x8 1+0x10}
      - {series: 'outbox_lanes{database="shop"}', values: 256+0x60}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x60}
      - {series: 'outbox_oldest_pending_seconds{database="shop", topic="webhooks", customers="true"}', values: 9000+60x60}
      - {series: 'outbox_pending_events{database="shop", topic="webhooks", customers="true"}', values: 10000+0x60}
      - {series: 'outbox_dead_events{database="shop", topic="webhooks", customers="true"}', values: 1+1x60}
      - {series: 'outbox_dead_total{database="shop"}', values: 1+1x60}
      - {series: 'outbox_destination_down_seconds{database="shop", broker="b", destination="d", customers="true"}', values: 9000+60x60}
      - {series: 'outbox_unserved_customers{database="shop"}', values: 0+0x20 3+0x9 0+0x30}
      - {series: 'outbox_dead_events{database="shop", topic="orders"}', values: _x55 1+0x5}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 26m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxCustomersUnserved"}', value: 1}
      - eval_time: 35m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 47m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxCustomersUnserved"}', value: 1}
          - {labels: '{alertname="OutboxDatabaseDown"}', value: 1}
      - eval_time: 58m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxDeadLetters"}', value: 1}
          - {labels: '{alertname="OutboxNewDeadLetters"}', value: 1}

  - name: an event for a customer that cannot be sent is our failure
    interval: 1m
    input_series:
      - {series: 'outbox_dead_events{database="shop", topic="webhooks", customers="true"}', values: 1+1x30}
      - {series: 'outbox_dead_total{database="shop"}', values: 1+1x30}
      - {series: 'outbox_unsendable_total{database="shop"}', values: 0+0x20 1+0x10}
    promql_expr_test:
      - eval_time: 19m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*DeadLetters"})
        exp_samples: []
      - eval_time: 23m
        expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~".*DeadLetters"})
        exp_samples:
          - {labels: '{alertname="OutboxNewDeadLetters"}', value: 1}

  - name: a relay falls behind its customers
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x60}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x60}
      - {series: 'outbox_oldest_pending_seconds{database="shop", topic="webhooks", customers="true"}', values: 9000+60x60}
      - {series: 'outbox_commit_to_ack_seconds_bucket{database="shop", le="300"}', values: 0+90x20 1800+0x40}
      - {series: 'outbox_commit_to_ack_seconds_bucket{database="shop", le="+Inf"}', values: 0+100x60}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 45m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxCustomersLate"}', value: 1}

  - name: a restart resolves no alert, and the recovery does
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x9 stale 1+0x20}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x9 stale 0+0x20}
      - {series: 'inbox_source_up{consumer="billing"}', values: 0+0x9 stale 0+0x5 1+0x10}
      - {series: 'outbox_oldest_pending_seconds{database="shop", topic="orders"}', values: 0+60x9 stale 660+60x5 stale}
      - {series: 'outbox_destination_down_seconds{database="shop", broker="b", destination="d", instance="a"}', values: 0+60x9 stale}
      - {series: 'outbox_destination_down_seconds{database="shop", broker="b", destination="d", instance="b"}', values: _x11 5+60x5 stale}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxEventsLate"}', value: 1}
          - {labels: '{alertname="OutboxDestinationDown"}', value: 1}
          - {labels: '{alertname="ConsumerSourceDown"}', value: 1}
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxEventsLate"}', value: 1}
          - {labels: '{alertname="OutboxDestinationDown"}', value: 1}
          - {labels: '{alertname="ConsumerSourceDown"}', value: 1}
      - eval_time: 12m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxEventsLate"}', value: 1}
          - {labels: '{alertname="OutboxDestinationDown"}', value: 1}
          - {labels: '{alertname="ConsumerSourceDown"}', value: 1}
      - eval_time: 19m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: a job has never been scraped, although another is
    interval: 1m
    input_series:
      - {series: 'outbox_database_up{database="shop"}', values: 1+0x60}
      - {series: 'outbox_blocked_keys{database="shop"}', values: 0+0x60}
      - {series: 'up{job="postrider-billing"}', values: 0+0x20}
      - {series: 'up{job="unrelated"}', values: 0+0x20}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OutboxNoRelay"}', value: 1}
