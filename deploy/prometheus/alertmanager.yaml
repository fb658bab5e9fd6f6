# An Alertmanager configuration that makes one notification of one outage. Add your own
# integrations to the two receivers, or merge the route and the inhibition into your file.
route:
  receiver: tickets
  routes:
    - matchers: ['alertname =~ "(Outbox|Consumer|Reconcile).+"']
      # An outage raises alerts for each topic and destination, but all in one job.
      group_by: [job]
      # A warning waits for the critical alert that may follow it.
      group_wait: 6m
      group_interval: 30m
      routes:
        - matchers: ['severity = "critical"']
          receiver: pager
          group_wait: 1m
          group_interval: 5m

# These warnings are part of the outage for which somebody is being paged.
inhibit_rules:
  - source_matchers: ['alertname =~ "OutboxEventsLate|OutboxCustomersUnserved|OutboxUnwatched|Consumer(Source|Database)Down"']
    target_matchers: ['alertname =~ "Outbox(DestinationDown|DatabaseDown|BacklogLarge|CustomersLate)|Consumer(BacklogLarge|EventsLate)"']
    equal: [job]

receivers:
  - name: pager
  - name: tickets
