SELECT kind, name, by, reason, since, coalesce(branches, ''), coalesce(retired, '')
		FROM "main"."outbox_control" LEFT JOIN "main"."outbox_condition" ON kind = 'branches' AND topic = name WHERE kind < 'branches' UNION ALL SELECT kind, name, by, reason, since, coalesce(branches, ''), coalesce(retired, '')
		FROM "main"."outbox_control" LEFT JOIN "main"."outbox_condition" ON kind = 'branches' AND topic = name WHERE kind > 'branches'
