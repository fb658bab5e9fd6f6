SELECT o.topic, TRUE ? FROM `outbox` o FORCE INDEX (`outbox_retry`) WHERE o.state = 0 LIMIT ?
