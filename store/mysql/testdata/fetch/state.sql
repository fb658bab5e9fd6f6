SELECT UTC_TIMESTAMP(6), ?, @@global.read_only, EXISTS (SELECT 1 FROM `outbox_control` c /* told */), ?, ?
