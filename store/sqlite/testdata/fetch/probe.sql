SELECT o.id, CAST(o.event_id AS TEXT) FROM json_each(?1) j CROSS JOIN "main"."outbox" o ON o.id = j.value
