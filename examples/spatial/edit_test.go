package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/uber/h3-go/v4"

	"github.com/postrider/postrider/internal/test/testutil"
)

// Without a transaction any SQL would panic.
func TestEdit_UnparsableGeoJSONAndAWrongSRIDAreTypedErrorsBeforeSQL(t *testing.T) {
	t.Parallel()
	for want, texts := range map[error][]string{
		ErrGeoJSON: {
			``, `null`, `POINT(1 2)`, `{"type":"Point"}`, `{"type":"GeometryCollection"}`,
			`{"type":"Feature","geometry":` + berlin + `}`,
			`{"type":"Point","coordinates":[1]}`,
			`{"type":"Point","coordinates":[null,null]}`,
			`{"type":"Point","coordinates":[NaN,NaN]}`,
			`{"type":"Polygon","coordinates":[[1,2],[3,4]]}`,
			`{"type":"GeometryCollection","geometries":[{"type":"Point","coordinates":["1","2"]}]}`,
		},
		ErrSRID: {`{"type":"Point","coordinates":[1,2],"crs":{"type":"name","properties":{"name":"EPSG:3857"}}}`},
	} {
		for _, text := range texts {
			if _, err := EditFeature(t.Context(), nil, Edit{Event: Moved, GeoJSON: text}); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", text, err, want)
			}
		}
	}
}

func testNoGeometryColumn(t *testing.T, w *world) {
	w.expect(t, "0 of 8", `SELECT count(*) FILTER (WHERE column_name ~ 'geom' OR udt_name ~ 'geo') || ' of ' || count(*)
		FROM information_schema.columns WHERE table_name = 'feature_outbox'`)
}

func testOneTransaction(t *testing.T, w *world) {
	w.edit(t, 1, Created, `{"type":"Point","coordinates":[1,2],"crs":{"type":"name","properties":{"name":"urn:ogc:def:crs:OGC:1.3:CRS84"}}}`)
	const state = `SELECT concat_ws(' ', ST_AsEWKT(geom), version, (SELECT count(*) FROM feature_outbox)) FROM features`
	tx, err := w.db.BeginTx(t.Context(), nil)
	testutil.Must(t, err)
	_, err = EditFeature(t.Context(), tx, Edit{ID: 1, Event: Moved, GeoJSON: rome})
	testutil.Must(t, errors.Join(err, tx.Rollback()))
	w.expect(t, "SRID=4326;POINT(1 2) 1 1", state)

	if version, err := commitEdit(t.Context(), w.db, Edit{ID: 1, Event: Moved, GeoJSON: berlin}); version != 2 || err != nil {
		t.Errorf("version %d, %v", version, err)
	}
	w.expect(t, "SRID=4326;POINT(13.405 52.52) 2 3", state)
	w.expect(t, "2", `SELECT count(*) FROM features f JOIN feature_outbox o ON o.xmin = f.xmin AND o.created_at = f.updated_at`)
	if _, err := commitEdit(t.Context(), w.db, Edit{ID: 2, Event: Retired}); !errors.Is(err, ErrNoFeature) {
		t.Errorf("an unknown feature: %v", err)
	}
}

func cellAt(lat, lng float64) string {
	cell, err := h3.NewLatLng(lat, lng).Cell(8)
	if err != nil {
		panic(err)
	}
	return cell.String()
}

// cities names cells and shapes.
var cities = strings.NewReplacer(
	cellAt(52.52, 13.405), "Berlin", berlin, "Berlin",
	cellAt(48.8566, 2.3522), "Paris", paris, "Paris",
	cellAt(41.9028, 12.4964), "Rome", rome, "Rome",
)

// expectEvents publishes, and compares each event: action, version, cell; shape, its version.
func (w *world) expectEvents(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, c := range w.publish(t) {
		got = append(got, cities.Replace(fmt.Sprintf("%s %d to %s: %s %d", c.Action, c.EventVersion, c.RoutingKey, c.Geometry, c.GeometryVersion)))
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("events\n got %q\nwant %q", got, want)
	}
}

func testCells(t *testing.T, w *world) {
	w.edit(t, 1, Created, berlin)
	w.edit(t, 1, Moved, `{"type":"Point","coordinates":[13.405001,52.52]}`)
	w.edit(t, 1, Moved, paris)
	w.expectEvents(t, "created 1 to Berlin: Paris 3", "moved 2 to Berlin: Paris 3", "moved 3 to Berlin: Paris 3", "moved 3 to Paris: Paris 3")
	if cell := cities.Replace(w.text(t, `SELECT cell FROM features`)); cell != "Paris" {
		t.Errorf("the feature keeps the cell %s", cell)
	}
}

func testBypass(t *testing.T, w *world) {
	for range 2 {
		w.exec(t, `INSERT INTO features (id, geom) VALUES (1, ST_GeomFromGeoJSON($1::text)) ON CONFLICT DO NOTHING`, berlin)
	}
	tx, err := w.db.BeginTx(t.Context(), nil)
	testutil.Must(t, err)
	_, err = EditFeature(t.Context(), tx, Edit{ID: 1, Event: Moved, GeoJSON: paris})
	testutil.Must(t, err)
	_, err = tx.ExecContext(t.Context(), `UPDATE features SET geom = ST_GeomFromGeoJSON($1::text)`, rome)
	testutil.Must(t, errors.Join(err, tx.Commit()))
	w.expectEvents(t, "created 1 to Berlin: Rome 3", "moved 2 to Berlin: Rome 3", "moved 2 to Paris: Rome 3", "moved 3 to Paris: Rome 3", "moved 3 to Rome: Rome 3")
	w.exec(t, `DELETE FROM features`)
	w.expectEvents(t, "retired 4 to Rome: null 0")
}
