-- One shard of the bank. The same script runs on each of them.

CREATE TABLE accounts (
    id      text   PRIMARY KEY,
    balance bigint NOT NULL CHECK (balance >= 0)
);

-- Money that has left an account here and is not yet on another shard.
CREATE TABLE reservations (
    operation uuid   PRIMARY KEY,
    account   text   NOT NULL REFERENCES accounts,
    amount    bigint NOT NULL CHECK (amount > 0)
);

-- What was applied here, in its order.
CREATE TABLE journal (
    n         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    event     text   NOT NULL,
    account   text   NOT NULL,
    type      text   NOT NULL,
    operation uuid   NOT NULL
);

-- The outbox that this bank has had for years. aggregate_type says which shard has
-- to hear of the account: account.shard-2.
CREATE TABLE outbox (
    id             bigint      GENERATED ALWAYS AS IDENTITY,
    aggregate_type text        NOT NULL,
    aggregate_id   text        NOT NULL,
    event_type     text        NOT NULL,
    payload        jsonb       NOT NULL,
    created_at     timestamptz NOT NULL DEFAULT clock_timestamp(),
    delivered_at   timestamptz,
    attempts       integer     NOT NULL DEFAULT 0,
    PRIMARY KEY (id, created_at)
) PARTITION BY RANGE (created_at);
CREATE INDEX ON outbox (aggregate_id, id) WHERE delivered_at IS NULL;
CREATE INDEX ON outbox (id) WHERE delivered_at IS NULL;

-- Alert on oldest_seconds > 300 and on poisoned > 0.
CREATE VIEW v_outbox_health AS
SELECT count(*)                                                                       AS undelivered,
       coalesce(extract(epoch FROM clock_timestamp() - min(created_at)), 0)::float8 AS oldest_seconds,
       count(*) FILTER (WHERE attempts >= 5)                                          AS poisoned
FROM outbox WHERE delivered_at IS NULL;

CREATE FUNCTION make_partition(day date) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format('CREATE TABLE IF NOT EXISTS %I PARTITION OF outbox FOR VALUES FROM (%L) TO (%L)',
        'outbox_' || to_char(day, 'YYYYMMDD'), day::timestamp AT TIME ZONE 'UTC', (day + 1)::timestamp AT TIME ZONE 'UTC');
END $$;

-- Partitions are made ahead: run this daily.
CREATE FUNCTION make_partitions(days_ahead int) RETURNS void LANGUAGE sql AS $$
    SELECT make_partition((now() AT TIME ZONE 'UTC')::date + n) FROM generate_series(0, days_ahead) n
$$;

-- Takes the money from an account of this shard and tells the other one. The change
-- comes first and the event last: the account's lock then puts its events in order.
CREATE FUNCTION transfer(this_shard text, payer text, other_shard text, payee text, amount bigint) RETURNS uuid
    LANGUAGE plpgsql AS $$
DECLARE operation uuid := gen_random_uuid();
BEGIN
    UPDATE accounts SET balance = balance - amount WHERE id = payer;
    INSERT INTO reservations VALUES (operation, payer, amount);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
    VALUES ('account.' || other_shard, payer, 'funds_reserved',
            jsonb_build_object('operation', operation, 'payee', payee, 'amount', amount, 'reply_to', this_shard));
    RETURN operation;
END $$;

-- Applies an event of another shard. Whoever calls it makes sure, with the inbox,
-- that it is called once for each event.
CREATE FUNCTION apply_event(topic text, key text, type text, payload bytea, headers jsonb, identity text) RETURNS void
    LANGUAGE plpgsql AS $$
DECLARE
    said jsonb := convert_from(payload, 'UTF8')::jsonb;
    done uuid  := said->>'operation';
BEGIN
    CASE type
    WHEN 'funds_reserved' THEN
        -- An account that does not exist has no row to lock. This lock on the
        -- payee's name keeps the answers in order in that case too.
        PERFORM pg_advisory_xact_lock(hashtextextended(said->>'payee', 0));
        UPDATE accounts SET balance = balance + (said->>'amount')::bigint WHERE id = said->>'payee';
        INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
        VALUES ('account.' || (said->>'reply_to'), said->>'payee', CASE WHEN FOUND THEN 'credited' ELSE 'refused' END, said);
    WHEN 'credited' THEN
        DELETE FROM reservations WHERE operation = done;
    WHEN 'refused' THEN
        WITH released AS (DELETE FROM reservations r WHERE r.operation = done RETURNING account, amount)
        UPDATE accounts SET balance = balance + released.amount FROM released WHERE id = released.account;
    END CASE;
    INSERT INTO journal (event, account, type, operation) VALUES (identity, key, type, done);
END $$;

SELECT make_partitions(7);
