SELECT o.topic, o.held_key FROM `outbox` o FORCE INDEX (`outbox_retry`)
WHERE o.state = 2 AND o.due_at <= UTC_TIMESTAMP(6) AND (held <> 'blocked') AND o.topic NOT IN (?) ? AND (o.held_key = '' OR o.id = (SELECT h.id FROM `outbox` h FORCE INDEX (`outbox_hot`)
	WHERE h.topic = o.topic AND h.state = 2 AND h.held_key = o.held_key ORDER BY h.topic, h.state, h.held_key, h.id LIMIT 1))
ORDER BY o.due_at LIMIT 500;
SELECT o.topic, o.held_key FROM `outbox` o FORCE INDEX (`outbox_retry`)
WHERE o.state = 2 AND o.due_at > UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND AND (held <> 'blocked') AND o.topic NOT IN (?) ? AND (o.held_key = '' OR o.id = (SELECT h.id FROM `outbox` h FORCE INDEX (`outbox_hot`)
	WHERE h.topic = o.topic AND h.state = 2 AND h.held_key = o.held_key ORDER BY h.topic, h.state, h.held_key, h.id LIMIT 1))
ORDER BY o.due_at LIMIT 100
