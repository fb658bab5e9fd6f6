-- What operators do to events, and who did it. No relay and no writer uses these
-- tables, so both go on while they are made, and without them.

-- +goose Up

-- One replay, retry, skip, discard or prune. Its counts change in the transaction
-- that changes the events.
CREATE TABLE {{outbox_operation}} (
    id         INTEGER PRIMARY KEY AUTOINCREMENT,
    action     TEXT    NOT NULL,
    state      TEXT    NOT NULL,
    selection  TEXT    NOT NULL, -- the filter in words
    actor      TEXT    NOT NULL,
    reason     TEXT    NOT NULL,
    total      INTEGER NOT NULL,
    done       INTEGER NOT NULL DEFAULT 0,
    missed     INTEGER NOT NULL DEFAULT 0,
    remainder  TEXT    NOT NULL, -- of a prune: its filter, and where it goes on
    planned_at INTEGER NOT NULL,
    updated_at INTEGER NOT NULL
);

-- The frozen set of an operation, in the order in which it is worked off.
CREATE TABLE {{outbox_operation_item}} (
    operation INTEGER NOT NULL,
    place     INTEGER NOT NULL,
    identity  TEXT    NOT NULL, -- the event's id on the wire
    ref       TEXT    NOT NULL, -- its row as it was found
    missed    BOOLEAN NOT NULL DEFAULT FALSE,
    PRIMARY KEY (operation, place)
) WITHOUT ROWID;

-- Who did what. Rows are only ever added.
CREATE TABLE {{outbox_audit}} (
    id        INTEGER PRIMARY KEY AUTOINCREMENT,
    acted_at  INTEGER NOT NULL,
    actor     TEXT    NOT NULL, -- as the operator says
    db_user   TEXT    NOT NULL, -- as the database says
    action    TEXT    NOT NULL,
    operation INTEGER,
    detail    TEXT    NOT NULL,
    reason    TEXT    NOT NULL
);

UPDATE {{version}} SET version = 2;

-- +goose Down
UPDATE {{version}} SET version = 1;
DROP TABLE {{outbox_audit}};
DROP TABLE {{outbox_operation_item}};
DROP TABLE {{outbox_operation}};
