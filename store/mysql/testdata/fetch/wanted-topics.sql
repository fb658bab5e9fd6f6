SELECT t.topic FROM `outbox` t FORCE INDEX (`outbox_hot`) WHERE ? GROUP BY t.topic
HAVING CASE WHEN t.topic NOT IN (?) THEN (
	SELECT 1 FROM `outbox` o FORCE INDEX (`outbox_hot`)
	WHERE o.topic = t.topic ? LIMIT 1) END
ORDER BY t.topic LIMIT ?
