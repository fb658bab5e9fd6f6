SELECT o.id, CAST(o.event_id AS TEXT), CAST(o.generation AS INTEGER), CAST(o.topic AS TEXT), CAST(o.key AS TEXT),
		CASE WHEN CASE typeof(o.type) WHEN 'blob' THEN length(o.type) ELSE length(CAST(o.type AS BLOB)) END <= 9223372036854775807 THEN CAST(o.type AS TEXT) ELSE '' END,
		CAST(coalesce(o.schema_version, 0) AS INTEGER), CAST(coalesce(o.subject_version, 0) AS INTEGER),
		typeof(o.payload) = 'null', CASE WHEN max(coalesce(CASE typeof(o.payload) WHEN 'blob' THEN length(o.payload) ELSE length(CAST(o.payload AS BLOB)) END, 0), coalesce(CASE typeof(o.headers) WHEN 'blob' THEN length(o.headers) ELSE length(CAST(o.headers AS BLOB)) END, 0),
		coalesce(CASE typeof(o.type) WHEN 'blob' THEN length(o.type) ELSE length(CAST(o.type AS BLOB)) END, 0), coalesce(CASE typeof(o.content_type) WHEN 'blob' THEN length(o.content_type) ELSE length(CAST(o.content_type AS BLOB)) END, 0)) <= 9223372036854775807 THEN o.payload END,
		CASE WHEN CASE typeof(o.content_type) WHEN 'blob' THEN length(o.content_type) ELSE length(CAST(o.content_type AS BLOB)) END <= 9223372036854775807 THEN CAST(o.content_type AS TEXT) ELSE '' END,
		CASE WHEN CASE typeof(o.headers) WHEN 'blob' THEN length(o.headers) ELSE length(CAST(o.headers AS BLOB)) END <= 9223372036854775807 THEN o.headers END,
		CAST(o.created_at AS INTEGER), CAST(o.queued_at AS INTEGER), CAST(coalesce(o.available_at, 0) AS INTEGER),
		CAST(o.attempts AS INTEGER), coalesce(CAST(o.last_error AS TEXT), ''), coalesce(CASE WHEN typeof(o.last_error) <> 'null' THEN (SELECT failures FROM "main"."outbox_failure" WHERE failed_id = o.id) END, ''), max(coalesce(CASE typeof(o.payload) WHEN 'blob' THEN length(o.payload) ELSE length(CAST(o.payload AS BLOB)) END, 0), coalesce(CASE typeof(o.headers) WHEN 'blob' THEN length(o.headers) ELSE length(CAST(o.headers AS BLOB)) END, 0),
		coalesce(CASE typeof(o.type) WHEN 'blob' THEN length(o.type) ELSE length(CAST(o.type AS BLOB)) END, 0), coalesce(CASE typeof(o.content_type) WHEN 'blob' THEN length(o.content_type) ELSE length(CAST(o.content_type AS BLOB)) END, 0)),
		o.key <> '' AND EXISTS (SELECT 1 FROM "main"."outbox" h INDEXED BY "outbox_held"
			WHERE h.held IS NOT NULL AND h.topic = o.topic AND h.key = o.key)
		FROM json_each(?1) j CROSS JOIN "main"."outbox" o ON o.id = j.value
