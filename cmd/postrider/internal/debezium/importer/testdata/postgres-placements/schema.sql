CREATE TABLE events (id bytea PRIMARY KEY, aggregatetype text NOT NULL, aggregateid text, payload jsonb, part int, version int, at timestamp);
