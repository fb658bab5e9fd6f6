SELECT o.id, o.event_id FROM `outbox` o FORCE INDEX (PRIMARY) WHERE ?
