SELECT o.topic, o.id, o.state = 0 ? FROM `outbox` o FORCE INDEX (PRIMARY) WHERE o.id > ? ? ORDER BY o.id LIMIT ?
