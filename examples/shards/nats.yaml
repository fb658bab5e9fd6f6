# Over a broker: one stream "account" with a subject for each shard, whose consumer
# applies the events (consumer.go).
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
  - name: nats
    url: ${NATS}
    options: {create_stream: true}
