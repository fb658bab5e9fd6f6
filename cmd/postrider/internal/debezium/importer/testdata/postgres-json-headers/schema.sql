CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TABLE events (id int PRIMARY KEY, aggregatetype text NOT NULL, aggregateid bigint, payload text,
  c0 smallint,
  c1 boolean,
  c2 numeric(10,2),
  c3 bytea,
  c4 text DEFAULT 'it''s',
  c5 int DEFAULT 1);
