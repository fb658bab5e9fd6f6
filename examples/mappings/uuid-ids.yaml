# outbox(event_id uuid, aggregate_type, aggregate_id, event_type, payload jsonb, created_at, processed_at)
#
# Random ids have no order, so the relay sorts the rows by created_at.
# Two events of a key can then change places. To prevent that, add a column from a
# sequence, and map it as order_by in place of accept_disorder.
databases:
  - name: orders
    url: ${DATABASE}
    table: outbox
    prefix: postrider
    columns:
      id: event_id
      topic: aggregate_type
      key: aggregate_id
      type: event_type
      payload: payload
      created_at: created_at
      accept_disorder: true
      sent: {column: processed_at, as: time}
