# From shard to shard without a broker: each shard's inbox is a destination.
databases:
  - name: shard-1
    url: ${SHARD_1}
    table: outbox
    prefix: postrider
    retention: 72h
    columns: &columns
      id: id
      topic: aggregate_type
      key: aggregate_id
      type: event_type
      payload: payload
      created_at: created_at
      attempts: attempts
      sent: {column: delivered_at, as: time, prune: partitions}
  - {name: shard-2, url: "${SHARD_2}", table: outbox, prefix: postrider, retention: 72h, columns: *columns}
  - {name: shard-3, url: "${SHARD_3}", table: outbox, prefix: postrider, retention: 72h, columns: *columns}
brokers:
  - {name: shard-1, url: "sql+${SHARD_1}"}
  - {name: shard-2, url: "sql+${SHARD_2}"}
  - {name: shard-3, url: "sql+${SHARD_3}"}
routes: # an event that a shard refuses five times becomes a dead letter, and the account goes on
  - {topic: account.shard-1, broker: shard-1, on_failure: dead_letter, max_attempts: 5}
  - {topic: account.shard-2, broker: shard-2, on_failure: dead_letter, max_attempts: 5}
  - {topic: account.shard-3, broker: shard-3, on_failure: dead_letter, max_attempts: 5}
