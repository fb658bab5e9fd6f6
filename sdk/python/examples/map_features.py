"""An edit of a map feature tells a consumer which tiles to rebuild.

After "postrider migrate up", run: python map_features.py postgres://localhost/maps
"""

import math
import sys

import psycopg

from postrider import Event, Inbox, Outbox, Received

TABLES = """
CREATE TABLE IF NOT EXISTS features (
    id bigint PRIMARY KEY, lon float8 NOT NULL, lat float8 NOT NULL,
    tile text NOT NULL, previous_tile text, version bigint NOT NULL DEFAULT 1);
CREATE TABLE IF NOT EXISTS stale_tiles (tile text PRIMARY KEY, edits bigint NOT NULL DEFAULT 1)"""

SAVE = """
INSERT INTO features AS f (id, lon, lat, tile) VALUES (%s, %s, %s, %s)
ON CONFLICT (id) DO UPDATE SET lon = excluded.lon, lat = excluded.lat,
    tile = excluded.tile, previous_tile = f.tile, version = f.version + 1
RETURNING previous_tile, version"""

MARK = "INSERT INTO stale_tiles AS s VALUES (%s) ON CONFLICT (tile) DO UPDATE SET edits = s.edits + 1"

outbox, inbox = Outbox(), Inbox("tiles")


def tile_of(lon: float, lat: float, zoom: int = 12) -> str:
    """Return the Web Mercator tile that contains a point."""
    if not (-180 <= lon < 180 and -85 <= lat <= 85):
        raise ValueError("the point is not on the map")
    x, y = (lon + 180) / 360, (1 - math.asinh(math.tan(math.radians(lat))) / math.pi) / 2
    return f"{zoom}/{int(x * 2**zoom)}/{int(y * 2**zoom)}"


def edit_feature(conn: psycopg.Connection, id: int, lon: float, lat: float) -> None:
    """Save a point. A move to another tile writes two events, so that the old tile is rebuilt too."""
    tile = tile_of(lon, lat)
    with conn.transaction():
        [(previous, version)] = conn.execute(SAVE, [id, lon, lat, tile])
        edit = {"id": id, "version": version, "lon": lon, "lat": lat}
        events = [Event.json("features", edit, key=tile, type="feature.edited")]
        if previous not in (None, tile):
            events.append(Event.json("features", edit, key=previous, type="feature.left"))
        outbox.write(conn, *events)


def on_event(conn: psycopg.Connection, event: Received) -> None:
    """Count an edit once, however often it is delivered. Acknowledge the message afterwards."""
    with conn.transaction():
        inbox.process(conn, event, lambda conn, event: conn.execute(MARK, [event.key]))


if __name__ == "__main__":
    with psycopg.connect(sys.argv[1], autocommit=True) as conn:
        conn.execute(TABLES)
        edit_feature(conn, 1, 13.405, 52.52)  # in Berlin
        edit_feature(conn, 1, 2.3522, 48.8566)  # moved to Paris
