//go:build linux

package chaos

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// samples are geometries, the largest stored out of line, a tombstone and an empty payload,
// with every column that reaches the wire. The outbox gets a column of a type that no
// decoder knows.
const samples = `
CREATE EXTENSION postgis;
ALTER TABLE outbox ADD shape geometry;
CREATE TABLE sample AS
SELECT gen_random_uuid() AS event_id, 'orders' AS topic, repeat('zoë "\', n %% 3) AS key, nullif('moved.' || n %% 2, 'moved.0') AS type,
	nullif(n %% 4, 0) AS schema_version, nullif(n %% 5, 0) * 10000000000 AS subject_version, n %% 2 AS generation,
	CASE n WHEN 1 THEN NULL WHEN 2 THEN '' ELSE ST_AsEWKB(shape) END AS payload, 'application/x-ewkb' AS content_type,
	CASE WHEN n %% 2 = 0 THEN jsonb_build_object('place', 'Zürich "\' || n) END AS headers,
	timestamptz '2020-01-02 03:04:05Z' + n * interval '1 day 0.100001 second' AS created_at, shape
FROM generate_series(1, %d) n, ST_SetSRID(CASE
	WHEN n %% 50 = 0 THEN ST_Buffer(ST_Point(n, 1), 1, 1000)
	WHEN n %% 3 = 0 THEN 'GEOMETRYCOLLECTION EMPTY'
	WHEN n %% 3 = 1 THEN ST_MakeLine(ST_Point(179.9, n / 17.0), ST_Point(-179.9, 0))
	ELSE ST_MakePoint(n / 7.0, -90, 3) END, 4326) shape`

// The log spells values as the session says, so the relay's role has odd settings.
func TestS118_Tail_TheSameMessagesByTheLogAsByTheTable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newStage(t, calm(plan{tail: true, version: testenv.PostGISVersion}))
	if s.ask(`SELECT count(*) FROM pg_available_extensions WHERE name = 'postgis'`) == 0 {
		testenv.PostGIS(t) // says what to install
	}
	events, heard := scaled(1000, 100), s.overhear()
	s.exec(fmt.Sprintf(samples, events))
	for _, setting := range []string{`bytea_output = escape`, `DateStyle = German`, `TimeZone = 'Asia/Kolkata'`, `client_encoding = LATIN1`, `search_path = ''`} {
		s.exec(`ALTER ROLE ` + s.relayer + ` SET ` + setting)
	}
	send := func() map[string]string {
		s.exec(`INSERT INTO outbox (event_id, topic, key, type, schema_version, subject_version, generation, payload, content_type, headers, created_at, shape) TABLE sample`)
		s.until("all are delivered", s.empty)
		messages := map[string]string{}
		for _, m := range heard() {
			messages[m.Header.Get("ce-id")] += fmt.Sprintf("%s %q %x", m.Subject, m.Header, sha256.Sum256(m.Data))
		}
		if len(messages) != events {
			t.Fatalf("%d of %d events came", len(messages), events)
		}
		return messages
	}
	s.configure("read: tail", "read: poll")
	s.startRelays()
	polled := send()
	s.configure("read: poll", "read: tail")
	s.awaitTailing(true)
	s.seldom("all come by the log, and none by a sweep", func() bool {
		before := s.relays[0].metric("outbox_tailed_total")
		for id, tailed := range send() {
			if tailed != polled[id] {
				t.Fatalf("by the log:   %s\nby the table: %s", tailed, polled[id])
			}
		}
		return s.relays[0].metric("outbox_tailed_total") == before+events
	})
}
