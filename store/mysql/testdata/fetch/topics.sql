SELECT o.topic FROM `outbox` o FORCE INDEX (`outbox_hot`)
WHERE o.topic > '' GROUP BY o.topic LIMIT ?
