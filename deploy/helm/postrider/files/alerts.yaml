# Alerts for Postrider. The runbook says of each what it means and what to do.
#
# Whichever relay reports on an outbox, and however many do, it is one alert: hence max,
# and no label of the instance. An alert outlasts a restart, because last_over_time stands in
# while no process reports. Series with the label customers are about customers' servers, of
# which some are always down.
groups:
  - name: postrider
    rules:
      # The one that matters: ten thousand events during an import are normal, one old
      # event never is.
      - alert: OutboxEventsLate
        expr: |
          max by (job, database, topic) (
            outbox_oldest_pending_seconds{customers=""}
              or (last_over_time(outbox_oldest_pending_seconds{customers=""}[3m]) unless on (job, database) outbox_blocked_keys)
          ) > 300
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "An event of {{ $labels.topic }} in {{ $labels.database }} has waited for {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxeventslate

      # It replaces OutboxEventsLate for an outage on the way to customers.
      - alert: OutboxCustomersUnserved
        expr: |
          max by (job, database) (max_over_time(outbox_unserved_customers[90s])) > 0
            or (
              min by (job, database) (outbox_database_up and outbox_lanes > 0) == 0
                and on (job, database) outbox_pending_events{customers="true"} > 0
            )
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: "Customers get no events of {{ $labels.database }}, because of a failure on the relay's side."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxcustomersunserved

      # Gauges by topic are absent while an outbox is empty; outbox_blocked_keys is there
      # whenever a relay can read the tables.
      - alert: OutboxUnwatched
        expr: |
          max by (job, database) (last_over_time(outbox_database_up[1d]))
            unless on (job, database) outbox_blocked_keys
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No relay reports on {{ $labels.database }}: events may be late without an alert."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxunwatched

      # A job that has never been scraped is known only by its name.
      - alert: OutboxNoRelay
        expr: |
          absent(outbox_database_up)
            or max by (job) (up{job=~".*postrider.*"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus scrapes no {{ with $labels.job }}process of the job {{ . }}{{ else }}relay at all{{ end }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxnorelay

      # Lanes are free for a moment whenever they move.
      - alert: OutboxLanesUnowned
        expr: max by (job, database) (outbox_unowned_lanes) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} lanes of {{ $labels.database }} have no owner: their events are not delivered."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxlanesunowned

      # Relays conflict for the length of a rollout that moves a route.
      - alert: OutboxRelaysConflict
        expr: max by (job, database) (outbox_conflicting_relays) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Relays of {{ $labels.database }} send a topic to different places: one stands by, or each event reaches only one place."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxrelaysconflict

      - alert: OutboxKeysBlocked
        expr: |
          (
            max by (job, database) (outbox_blocked_keys)
              or max by (job, database) (last_over_time(outbox_blocked_keys[3m]))
          ) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} keys in {{ $labels.database }} wait for an operator."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxkeysblocked

      # The events of a schema that cannot be read are in no other gauge.
      - alert: OutboxSchemasInTrouble
        expr: max by (job, database) (outbox_schemas_in_trouble) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} schemas of {{ $labels.database }} are in trouble: their events may be late without an alert."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxschemasintrouble

      # After a switchover, all other gauges describe the new server.
      - alert: OutboxEventsOnOldServer
        expr: max by (job, database) (outbox_old_server_events) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} undelivered events of {{ $labels.database }} are on the server that the relay has left."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxeventsonoldserver

      # These events count as delivered, so no other gauge shows them.
      - alert: OutboxInboxGap
        expr: max by (job, database) (outbox_inbox_gaps) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A SQL inbox or a broker may lack delivered events of {{ $labels.database }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxinboxgap

      # Rows that no trigger copies are not in the outbox, so no other gauge counts them.
      - alert: OutboxRowsNotCaptured
        expr: max by (job, database, problem) (outbox_capture_problems) > 0
        labels: {severity: critical}
        annotations:
          summary: "Rows of a captured table in {{ $labels.database }} may not reach the outbox ({{ $labels.problem }})."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxrowsnotcaptured

      # A row that is left out is not pending, so OutboxEventsLate does not see it.
      - alert: OutboxRowsLeftOut
        expr: |
          (
            max by (job, database) (outbox_left_out_events)
              or max by (job, database) (last_over_time(outbox_left_out_events[3m]))
          ) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} unsent rows of {{ $labels.database }} are left out: no relay will send them as they are."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxrowsleftout

      # Counts stop at 10,000: a higher threshold might never be reached.
      - alert: OutboxBacklogLarge
        expr: |
          max by (job, database, topic) (
            outbox_pending_events{customers=""}
              or (last_over_time(outbox_pending_events{customers=""}[3m]) unless on (job, database) outbox_blocked_keys)
          ) >= 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "At least {{ $value }} events of {{ $labels.topic }} are pending in {{ $labels.database }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxbackloglarge

      # Nine in ten deliveries are late, which a few failing customers do not explain.
      - alert: OutboxCustomersLate
        expr: |
          sum by (job, database) (rate(outbox_commit_to_ack_seconds_bucket{le=~"300(.0)?"}[5m]))
            / sum by (job, database) (rate(outbox_commit_to_ack_seconds_bucket{le="+Inf"}[5m])) < 0.1
            and on (job, database) outbox_oldest_pending_seconds{customers="true"} > 300
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Most events of {{ $labels.database }} reach their customers after more than five minutes."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxcustomerslate

      # A new relay counts from zero.
      - alert: OutboxDestinationDown
        expr: |
          max by (job, database, broker, destination) (max_over_time(outbox_destination_down_seconds{customers=""}[5m])) > 120
            and on (job, database, broker, destination) last_over_time(outbox_destination_down_seconds[2m])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.destination }} of broker {{ $labels.broker }} takes no events."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxdestinationdown

      # Another relay delivers meanwhile, so no event is late. This alert keeps the instance.
      - alert: OutboxStandbyCannotDeliver
        expr: |
          outbox_destination_down_seconds{customers=""} > 300
            and on (job, instance, database) min_over_time(outbox_lanes[5m]) == 0
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.instance }} cannot deliver events of {{ $labels.database }} to broker {{ $labels.broker }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxstandbycannotdeliver

      - alert: OutboxDatabaseDown
        expr: |
          (
            min by (job, database) (outbox_database_up)
              or min by (job, database) (last_over_time(outbox_database_up[3m]))
          ) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A relay cannot use {{ $labels.database }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxdatabasedown

      - alert: OutboxTopicWithoutRoute
        expr: max by (job, database) (outbox_topics_without_route) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} has events that no route takes."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxtopicwithoutroute

      - alert: OutboxDeadLetters
        expr: |
          max by (job, database, topic) (
            outbox_dead_events{customers=""}
              or (last_over_time(outbox_dead_events{customers=""}[3m]) unless on (job, database) outbox_blocked_keys)
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} events of {{ $labels.topic }} in {{ $labels.database }} are dead letters."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxdeadletters

      # The counter has no topic. Beside customers' dead letters, those of another topic must have grown.
      - alert: OutboxNewDeadLetters
        expr: |
          sum by (job, database) (increase(outbox_dead_total[15m])) > 0
            unless on (job, database) (
              last_over_time(outbox_dead_events{customers="true"}[20m])
                unless on (job, database) (
                  sum by (job, database) (outbox_dead_events{customers=""})
                    > (sum by (job, database) (outbox_dead_events{customers=""} offset 15m) or 0 * sum by (job, database) (outbox_dead_total))
                )
            )
            or sum by (job, database) (increase(outbox_unsendable_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A relay has given up on events of {{ $labels.database }} in the last 15 minutes."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxnewdeadletters

      - alert: OutboxOverDiskBudget
        expr: max by (job, database) (outbox_disk_bytes / outbox_disk_budget_bytes) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The tables of {{ $labels.database }} take {{ $value | humanizePercentage }} of their disk budget."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxoverdiskbudget

      - alert: OutboxHousekeepingHindered
        expr: max by (job, database) (outbox_housekeeping_findings) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Old events of {{ $labels.database }} cannot be removed, or its partitions run out."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxhousekeepinghindered

      - alert: OutboxHistoryLost
        expr: sum by (job, database) (increase(outbox_history_lost_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Delivered events of {{ $labels.database }} are not kept and cannot be replayed."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxhistorylost

      - alert: OutboxLeasesLost
        expr: sum by (job, database) (increase(outbox_lease_losses_total[30m])) > 2
        labels: {severity: warning}
        annotations:
          summary: "Relays of {{ $labels.database }} keep losing their leases, which causes duplicates."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxleaseslost

      # Each relay has its own copy of the file, so this alert keeps the instance.
      - alert: OutboxReloadRefused
        expr: outbox_config_last_reload_successful == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has refused its changed configuration, which its next start would read."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxreloadrefused

      - alert: OutboxNotTailing
        expr: max by (job, database) (outbox_tail_fallback{reason!="backlog"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} is polled although its log should be tailed."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#outboxnottailing

  # These cover "postrider consume" and Go consumers. The rules above cover the outbox of consume.
  - name: postrider-consumers
    rules:
      - alert: ConsumerSourceDown
        expr: |
          (
            min by (job, consumer) (inbox_source_up)
              or min by (job, consumer) (last_over_time(inbox_source_up[3m]))
          ) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.consumer }} cannot read its source."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#consumersourcedown

      - alert: ConsumerAbsent
        expr: |
          max by (job, consumer) (last_over_time(inbox_source_up[1d]))
            unless on (job, consumer) inbox_source_up
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "No process of {{ $labels.consumer }} reports: its events may be waiting in the broker."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#consumerabsent

      - alert: ConsumerDatabaseDown
        expr: |
          (
            min by (job, consumer) (inbox_database_up)
              or min by (job, consumer) (last_over_time(inbox_database_up[3m]))
          ) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.consumer }} cannot use its database."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#consumerdatabasedown

      # A process can count before its first scrape, which is no increase.
      - alert: ConsumerMessagesRemoved
        expr: |
          max by (job, consumer) (
            increase(inbox_source_removed_total[1h]) > 0
              or (inbox_source_removed_total > 0 unless inbox_source_removed_total offset 1h)
          )
        labels: {severity: critical}
        annotations:
          summary: "The broker has removed messages before {{ $labels.consumer }} read them."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#consumermessagesremoved

      - alert: ConsumerDeadLetters
        expr: |
          max by (job, consumer) (
            increase(inbox_dead_total[1h]) > 0
              or (inbox_dead_total > 0 unless inbox_dead_total offset 1h)
          )
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer }} has made dead letters in the last hour."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#consumerdeadletters

      - alert: ConsumerEventsLate
        expr: |
          sum by (job, consumer) (rate(inbox_lag_seconds_sum[5m]))
            / sum by (job, consumer) (rate(inbox_lag_seconds_count[5m])) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Events reach {{ $labels.consumer }} after {{ $value | humanizeDuration }} on average."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#consumereventslate

      # Each process reports the whole backlog.
      - alert: ConsumerBacklogLarge
        expr: max by (job, consumer) (inbox_source_backlog_messages) >= 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} messages wait for {{ $labels.consumer }} in the broker."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#consumerbackloglarge

  # These cover "postrider reconcile --watch", and are silent where it has never run.
  - name: postrider-reconcile
    rules:
      - alert: ReconcileEventsMissing
        expr: max by (job, database, consumer) (postrider_reconcile_missing_events) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.consumer }} is missing {{ $value }} events of {{ $labels.database }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#reconcileeventsmissing

      - alert: ReconcileEventsUnknown
        expr: max by (job, database, consumer) (postrider_reconcile_unknown_events) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "It is unknown whether {{ $labels.consumer }} has applied {{ $value }} events of {{ $labels.database }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#reconcileeventsunknown

      # The time is 0 until a new process has proven something.
      - alert: ReconcileProofOld
        expr: time() - max by (job, database, consumer) (postrider_reconcile_proven_until_timestamp_seconds) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Nothing proves that {{ $labels.consumer }} has received the last hour's events of {{ $labels.database }}."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#reconcileproofold

      - alert: ReconcileAbsent
        expr: |
          max by (job, database, consumer) (last_over_time(postrider_reconcile_proven_until_timestamp_seconds[1d]))
            unless on (job, database, consumer) postrider_reconcile_proven_until_timestamp_seconds
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No check of {{ $labels.consumer }} reports: events may be missing without an alert."
          runbook_url: https://github.com/postrider/postrider/blob/main/docs/operations.md#reconcileabsent
