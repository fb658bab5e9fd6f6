-- What operators do to events, and who did it. No relay and no writer uses these
-- tables, so both go on while they are made, and without them.

-- +goose Up
SET LOCAL lock_timeout = '3s';

-- One replay, retry, skip, discard or prune. Its counts change in the transaction
-- that changes the events.
CREATE TABLE {{outbox_operation}} (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    action     text        NOT NULL,
    state      text        NOT NULL,
    selection  text        NOT NULL, -- the filter in words
    actor      text        NOT NULL,
    reason     text        NOT NULL,
    total      bigint      NOT NULL,
    done       bigint      NOT NULL DEFAULT 0,
    missed     bigint      NOT NULL DEFAULT 0,
    remainder  text        NOT NULL, -- of a prune: its filter, and where it goes on
    planned_at timestamptz NOT NULL,
    updated_at timestamptz NOT NULL
);

-- The frozen set of an operation, in the order in which it is worked off.
CREATE TABLE {{outbox_operation_item}} (
    operation bigint      NOT NULL,
    place     bigint      NOT NULL,
    identity  text        NOT NULL, -- the event's id on the wire
    ref       text        NOT NULL, -- its row as it was found
    missed    boolean     NOT NULL DEFAULT FALSE,
    PRIMARY KEY (operation, place)
);

-- Who did what. Rows are only ever added.
CREATE TABLE {{outbox_audit}} (
    id        bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    acted_at  timestamptz NOT NULL,
    actor     text        NOT NULL, -- as the operator says
    db_user   text        NOT NULL, -- as the database says
    action    text        NOT NULL,
    operation bigint,
    detail    text        NOT NULL,
    reason    text        NOT NULL
);

UPDATE {{version}} SET version = 2;

-- +goose Down
SET LOCAL lock_timeout = '3s';
UPDATE {{version}} SET version = 1;
DROP TABLE {{outbox_audit}};
DROP TABLE {{outbox_operation_item}};
DROP TABLE {{outbox_operation}};
