SELECT kind, name, by, reason, since FROM "main"."outbox_control" WHERE (kind <> 'topic' OR by <> 'postrider/branches') ORDER BY kind, name
