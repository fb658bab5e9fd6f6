# outboxevent(id uuid, aggregatetype, aggregateid, type, payload)
#
# The built-in mapping for Debezium's table deletes each row once it is sent.
databases:
  - name: shop
    url: ${DATABASE}
    table: outboxevent
    prefix: postrider
    columns:
      preset: debezium
      accept_disorder: true # the ids are random; "postrider import debezium" keeps the order
