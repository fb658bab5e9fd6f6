CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TABLE events (id int PRIMARY KEY, aggregatetype text NOT NULL, aggregateid bigint, payload text,
  c0 numeric(10,2),
  c1 bytea,
  c2 date,
  c3 timestamp(3),
  c4 timestamp,
  c5 timestamptz(3),
  c6 timestamptz(0));
