SELECT kind, name, by, reason, since, coalesce(branches, ''), coalesce(retired, '')
		FROM "main"."outbox_control" LEFT JOIN "main"."outbox_condition" ON kind = 'branches' AND topic = name ORDER BY kind, name
