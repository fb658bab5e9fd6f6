CREATE EXTENSION IF NOT EXISTS postgis;

CREATE TABLE features (
    id         bigint      PRIMARY KEY,
    geom       geometry    CHECK (ST_SRID(geom) = 4326),
    version    int         NOT NULL DEFAULT 1,
    retired    boolean     NOT NULL DEFAULT false,
    key_inside boolean     NOT NULL DEFAULT false, -- its cell must be one that the shape touches
    cell       text,                               -- the routing key of its last event
    updated_at timestamptz NOT NULL DEFAULT now()
);

-- The version of a deleted feature's last event.
CREATE TABLE deleted_features (
    id      bigint PRIMARY KEY,
    version int    NOT NULL
);

-- No geometry here: a copy of each multipolygon would double the write volume of every
-- edit. The relay joins features when it publishes.
CREATE TABLE feature_outbox (
    id              bigserial   PRIMARY KEY,
    feature_id      bigint      NOT NULL,
    feature_version int         NOT NULL,
    event_type      text        NOT NULL CHECK (event_type IN ('created', 'moved', 'retired')),
    routing_key     text        NOT NULL,
    schema_version  int         NOT NULL DEFAULT 2,
    created_at      timestamptz NOT NULL DEFAULT now(),
    published_at    timestamptz
);
CREATE INDEX feature_outbox_unpublished ON feature_outbox (id) WHERE published_at IS NULL;
CREATE INDEX feature_outbox_published ON feature_outbox (published_at) WHERE published_at IS NOT NULL; -- for pruning

-- The consumer's: a tile is rebuilt for the newest version of each feature that it heard of.
CREATE TABLE tile_rebuilds (
    cell       text   NOT NULL,
    feature_id bigint NOT NULL,
    version    int    NOT NULL,
    PRIMARY KEY (cell, feature_id)
);
