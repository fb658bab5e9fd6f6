package main

import (
	"cmp"
	"math"
	"strings"
	"testing"

	"github.com/uber/h3-go/v4"

	"github.com/postrider/postrider/internal/test/testutil"
)

// centre is that of a key, which must be a cell at resolution 8.
func centre(t *testing.T, key string) h3.LatLng {
	t.Helper()
	cell := h3.Cell(h3.IndexFromString(key))
	if !cell.IsValid() || cell.Resolution() != 8 {
		t.Errorf("key %q is no cell at resolution 8", key)
	}
	at, err := cell.LatLng()
	if err != nil {
		t.Errorf("key %q: %v", key, err)
	}
	return at
}

// near reports whether the centre of an event's cell is within a cell's size of its feature.
func (w *world) near(t *testing.T, c change) bool {
	t.Helper()
	at := centre(t, c.RoutingKey)
	return w.text(t, `SELECT ST_DWithin(geom::geography, ST_Point($2, $3, 4326)::geography, 700) FROM features WHERE id = $1`,
		c.FeatureID, at.Lng, at.Lat) == "true"
}

// write creates features from id 0 on, GeoJSON through the application and WKT past it, and
// returns their events.
func (w *world) write(t *testing.T, shapes ...string) []change {
	t.Helper()
	for id, shape := range shapes {
		if strings.HasPrefix(shape, "{") {
			w.edit(t, id, Created, shape)
		} else {
			w.exec(t, `INSERT INTO features (id, geom) VALUES ($1, ST_SetSRID(nullif($2, 'NULL')::geometry, 4326))`, id, shape)
		}
	}
	events := w.publish(t)
	if len(events) != len(shapes) {
		t.Fatalf("%d events of %d shapes", len(events), len(shapes))
	}
	return events
}

func testAntimeridian(t *testing.T, w *world) {
	events := w.write(t,
		`{"type":"Polygon","coordinates":[[[179,-18],[-179,-18],[-179,-16],[179,-16],[179,-18]]]}`,
		`POLYGON((179 -18, 181 -18, 181 -16, 179 -16, 179 -18))`,
		`MULTIPOLYGON(((179 -18, 180 -18, 180 -16, 179 -16, 179 -18)), ((-180 -18, -179 -18, -179 -16, -180 -16, -180 -18)))`,
		`POLYGON((179 -18, 180 -18, 180 -16, 179 -16, 179 -18))`,
		`POLYGON((179 -18, -180 -18, -180 -16, 179 -16, 179 -18))`,
	)
	for i, twin := range []int{0, 0, 0, 3, 3} {
		key := events[i].RoutingKey
		if at := centre(t, key); math.Abs(at.Lng) < 179 || math.Abs(at.Lat+17) > 1 || key != events[twin].RoutingKey {
			t.Errorf("shape %d has the cell at %v, its twin that at %v", i, at, centre(t, events[twin].RoutingKey))
		}
	}
}

// From a square metre to a thousand square kilometres.
func testAnySize(t *testing.T, w *world) {
	n := scaled(10_000)
	w.exec(t, `INSERT INTO features (id, geom)
		SELECT id, ST_Buffer(ST_Point(random() * 358 - 179, random() * 160 - 80, 4326), 0.000005 * 10 ^ (random() * 4.6), 1 + id % 3)
		FROM generate_series(1, $1::int) AS id`, n)
	events := w.publish(t)
	if len(events) != n {
		t.Errorf("%d events of %d polygons", len(events), n)
	}
	for _, c := range events {
		if !w.near(t, c) {
			t.Errorf("cell %s is not at %s", c.RoutingKey, c.Geometry)
		}
	}
}

func testInside(t *testing.T, w *world) {
	for i, shape := range []string{ // a C, a ring, two islands
		`{"type":"Polygon","coordinates":[[[0,0],[3,0],[3,1],[1,1],[1,2],[3,2],[3,3],[0,3],[0,0]]]}`,
		`{"type":"Polygon","coordinates":[[[0,0],[3,0],[3,3],[0,3],[0,0]],[[1,1],[1,2],[2,2],[2,1],[1,1]]]}`,
		`{"type":"MultiPolygon","coordinates":[[[[0,0],[1,0],[1,1],[0,0]]],[[[4,0],[5,0],[5,1],[4,0]]]]}`,
	} {
		w.edit(t, -1-i, Created, shape)
		_, err := commitEdit(t.Context(), w.db, Edit{ID: int64(i), Event: Created, GeoJSON: shape, Inside: true})
		testutil.Must(t, err)
	}
	for _, c := range w.publish(t) {
		if inside := c.FeatureID >= 0; w.near(t, c) != inside {
			t.Errorf("inside %t: cell at %v for %s", inside, centre(t, c.RoutingKey), c.Geometry)
		}
	}
}

func testEmpty(t *testing.T, w *world) {
	shapes := []string{
		`NULL`, `POINT(NaN NaN)`, `LINESTRING(1 1, NaN 2)`, `POINT(1e999 1)`,
		`{"type":"GeometryCollection","geometries":[]}`, `GEOMETRYCOLLECTION EMPTY`, `GEOMETRYCOLLECTION Z EMPTY`, `GEOMETRYCOLLECTION M EMPTY`,
	}
	for kind := range nesting {
		shapes = append(shapes, `{"type":"`+kind+`","coordinates":[]}`, kind+" EMPTY", kind+" Z EMPTY", kind+" M EMPTY")
	}
	for i, c := range w.write(t, shapes...) {
		if c.RoutingKey != noCell || c.GeometryVersion != 1 || strings.Contains(string(c.Geometry), "0") {
			t.Errorf("%s: key %s, geometry %s of version %d", shapes[i], c.RoutingKey, c.Geometry, c.GeometryVersion)
		}
	}
}

func testInvalid(t *testing.T, w *world) {
	nowhere := []string{`POINT(1e308 1e308)`, `POINT(0 91)`}
	shapes := append([]string{
		`{"type":"Polygon","coordinates":[[[1,1],[3,3],[3,1],[1,3],[1,1]]]}`, // a bow tie
		`{"type":"Polygon","coordinates":[[[1,1],[3,1],[3,3],[1,3]]]}`,       // not closed
		`POLYGON((1 1, 1 1, 1 1, 1 1))`,
		`POLYGON((1 1, 2 1, 2 2, 1 1), (5 5, 6 5, 6 6, 5 5))`, // its hole lies outside
		`POINT(0 90)`,
		`POLYGON((-180 -90, 180 -90, 180 -80, -180 -80, -180 -90))`,
		`GEOMETRYCOLLECTION(POINT(1 1), GEOMETRYCOLLECTION(LINESTRING(1 1, 2 2)))`,
		`CURVEPOLYGON(CIRCULARSTRING(1 1, 3 1, 1 1))`,
	}, nowhere...)
	for i, c := range w.write(t, shapes...) {
		if strings.HasPrefix(shapes[i], "{") && string(c.Geometry) != shapes[i] {
			t.Errorf("%s was changed to %s", shapes[i], c.Geometry)
		}
		if (c.RoutingKey == noCell) != (i >= len(shapes)-len(nowhere)) {
			t.Errorf("%s has the key %s", shapes[i], c.RoutingKey)
		}
		if c.RoutingKey != noCell {
			at := centre(t, c.RoutingKey)
			w.expect(t, "true", `SELECT $3::float8 > 89.99 AND ST_YMax(geom) = 90 OR ST_Expand(ST_Envelope(geom), 0.01) && ST_Point($2, $3, 4326)
				FROM features WHERE id = $1`, i, at.Lng, at.Lat)
		}
	}
}

// Each shape spans more than 180 degrees as it is written. Its cell must be on it, or on the
// shape that is meant where that differs.
func testWide(t *testing.T, w *world) {
	const fiji = `POLYGON((179 -18, 181 -18, 181 -16, 179 -16, 179 -18))`
	for _, c := range []struct {
		name, shape, meant string
		onlyInside         bool // its centroid is elsewhere
	}{
		{name: "a box", shape: `POLYGON((-100 10, 100 10, 100 20, -100 20, -100 10))`},
		{name: "a clockwise box", shape: `POLYGON((-100 10, -100 20, 100 20, 100 10, -100 10))`},
		{name: "a box in longitudes up to 360", shape: `POLYGON((100 10, 300 10, 300 20, 100 20, 100 10))`},
		{name: "a box of 340 degrees", shape: `POLYGON((-170 10, 170 10, 170 20, -170 20, -170 10))`, onlyInside: true},
		{name: "a box with a hole", shape: `POLYGON((-120 0, 120 0, 120 30, -120 30, -120 0), (-110 10, 110 10, 110 20, -110 20, -110 10))`, onlyInside: true},
		{name: "the world with a hole", shape: `POLYGON((-180 -60, 180 -60, 180 60, -180 60, -180 -60), (10 -50, 170 -50, 170 50, 10 50, 10 -50))`},
		{name: "a box and an island", shape: `MULTIPOLYGON(((-100 10, 100 10, 100 20, -100 20, -100 10)), ((120 15, 121 15, 121 16, 120 15)))`},
		{name: "two distant islands", shape: `MULTIPOLYGON(((-101 0, -100 0, -100 1, -101 0)), ((100 0, 101 0, 101 1, 100 0)))`},
		{name: "a box in a collection", shape: `GEOMETRYCOLLECTION(POINT(150 0), POLYGON((-100 10, 100 10, 100 20, -100 20, -100 10)))`},
		{name: "a line", shape: `LINESTRING(-100 10, 100 10)`},
		{name: "two lines", shape: `MULTILINESTRING((-100 10, 100 10), (-100 20, 100 20))`, onlyInside: true},
		{name: "points on both sides of the antimeridian", shape: `MULTIPOINT(179 0, -179 0, 179 1)`},
		{name: "a box at the pole", shape: `POLYGON((-100 80, 100 80, 100 90, -100 90, -100 80))`},
		{name: "a cap with the pole as an edge", shape: `POLYGON((-180 -90, 180 -90, 180 -70, 100 -60, -100 -60, -180 -70, -180 -90))`},
		{name: "a ring around the pole", shape: `POLYGON((-170 80, -60 70, 60 70, 170 80, -170 80))`, meant: `POLYGON((-170 80, -60 70, 60 70, 170 80, 190 80, 190 90, -170 90, -170 80))`},
		{name: "a small box over the antimeridian", shape: `POLYGON((179 -18, -179 -18, -179 -16, 179 -16, 179 -18))`, meant: fiji},
		{name: "a box with vertices at 180 and -180", shape: `POLYGON((179 -18, 180 -18, -180 -18, -179 -18, -179 -16, -180 -16, 180 -16, 179 -16, 179 -18))`, meant: fiji},
		{name: "a line over the antimeridian", shape: `LINESTRING(170 10, -170 10)`, meant: `LINESTRING(170 10, 190 10)`},
		{
			name:  "a hole over the antimeridian",
			shape: `POLYGON((170 0, -170 0, -170 30, 170 30, 170 0), (175 10, -175 10, -175 20, 175 20, 175 10))`,
			meant: `POLYGON((170 0, 190 0, 190 30, 170 30, 170 0), (175 10, 185 10, 185 20, 175 20, 175 10))`,
		},
		{
			name:  "240 degrees over the antimeridian",
			shape: `POLYGON((60 10, 170 10, -170 10, -60 10, -60 20, -170 20, 170 20, 60 20, 60 10))`,
			meant: `POLYGON((60 10, 300 10, 300 20, 60 20, 60 10))`,
		},
		{
			name:  "over the antimeridian and the prime meridian",
			shape: `POLYGON((-10 10, 170 10, -170 10, -170 20, 170 20, -10 20, -10 10))`,
			meant: `POLYGON((-10 10, 190 10, 190 20, -10 20, -10 10))`,
		},
	} {
		for _, inside := range []bool{true, false} {
			if c.onlyInside && !inside {
				continue
			}
			at := centre(t, cellOf(w.text(t, `SELECT place_of(ST_GeomFromText($1, 4326), $2)`, c.shape, inside)))
			// At these latitudes a cell's radius is less than 0.05 degrees.
			if w.text(t, `SELECT bool_or(ST_DWithin(ST_GeomFromText($1), ST_Point($2::float8 + turn, $3), 0.05)) FROM unnest(ARRAY[-360, 0, 360]) AS turn`,
				cmp.Or(c.meant, c.shape), at.Lng, at.Lat) != "true" {
				t.Errorf("%s, inside %t: the cell is at %v", c.name, inside, at)
			}
		}
	}

	const box = `{"type":"Polygon","coordinates":[[[-100,10],[100,10],[100,20],[-100,20],[-100,10]]]}`
	_, err := commitEdit(t.Context(), w.db, Edit{ID: 1, Event: Created, GeoJSON: box, Inside: true})
	testutil.Must(t, err)
	at := centre(t, w.publish(t)[0].RoutingKey)
	w.expect(t, "true", `SELECT ST_Contains(geom, ST_Point($1, $2, 4326)) FROM features`, at.Lng, at.Lat)
}
