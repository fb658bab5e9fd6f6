package relaytest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/tier"
)

// A route with resolve sends what the database makes of an event when it is sent,
// also for one of which nothing is there any more.
func TestRelay_Resolve(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres", func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		d.Exec(t, `CREATE TABLE features (id varchar(20) PRIMARY KEY, shape text, version int)`)
		d.Exec(t, `INSERT INTO features VALUES ('f1', 'old', 1), ('f2', 'gone', 1)`)
		for _, key := range []string{"f1", "f2"} {
			clitest.Must(t, d.Env(), "write", "--topic", "features", "--key", key, "--payload", "{}")
		}
		d.Exec(t, `UPDATE features SET shape = 'new', version = 2 WHERE id = 'f1'`)
		d.Exec(t, `DELETE FROM features WHERE id = 'f2'`)

		object, asked := "json_build_object", "= ANY($1)"
		switch {
		case d.IsFile():
			object, asked = "json_object", "IN (SELECT value FROM json_each(?))"
		case d.MySQL != nil:
			object, asked = "json_object", "IN (SELECT id FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT PATH '$')) asked)"
		}
		dir := t.TempDir()
		config, out := filepath.Join(dir, "postrider.yaml"), filepath.Join(dir, "out")
		text := `
databases: [{url: "` + d.URL + `"}]
brokers: [{url: "file:` + out + `"}]
routes:
  - topic: features
    format: raw
    resolve: |
      SELECT o.id, ` + object + `('shape', f.shape, 'version', f.version)
      FROM outbox o LEFT JOIN features f ON f.id = o.key
      WHERE o.id ` + asked + `
`
		for _, step := range []struct {
			from, to string
			code     int
		}{{"FROM outbox", "FROM nowhere", clitest.ExitFailed}, {"", "", clitest.ExitFine}} {
			clitest.WriteFile(t, config, strings.Replace(text, step.from, step.to, 1))
			r := clitest.Exits(t, step.code, nil, "relay", "--once", "--config", config)
			if step.code == clitest.ExitFailed {
				clitest.Contains(t, r.Shown(), `resolve query of route`, "nowhere")
			}
		}
		sent := clitest.ReadFile(t, out)
		plain := strings.NewReplacer(`\`, "", " ", "").Replace(sent)
		clitest.Contains(t, plain, `{"shape":"new","version":2}`, `{"shape":null,"version":null}`)
	})
}

// Map features on a team's own table, which holds no geometry: two relays claim
// disjoint batches, and the database adds the shape when an event is sent.
func TestRelay_S117_ResolveForATableWithoutPayload(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, claim := range []string{"competing", "lanes"} {
		t.Run(claim, func(t *testing.T) {
			t.Parallel()
			d := clitest.NewPG(t)
			d.Exec(t, foundTables["spatial"].postgres+`;
				CREATE TABLE features (id bigint PRIMARY KEY, shape json NOT NULL, version int NOT NULL);
				INSERT INTO features SELECT i, '{"type": "Point"}', 5 FROM generate_series(1, 50) i;
				INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key)
					SELECT i % 60 + 1, i / 60 + 1, 'moved', 'cell' || i % 7 FROM generate_series(0, 599) i`)
			dir := t.TempDir()
			config := filepath.Join(dir, "postrider.yaml")
			text := `
databases:
  - name: maps
    url: "` + d.URL + `"
    table: feature_outbox
    prefix: postrider
    claim: ` + claim + `
    batch: 40
    columns:
      id: id
      topic: =features
      key: routing_key
      type: event_type
      payload: =none
      created_at: created_at
      sent: {column: published_at, as: time}
routes:
  - topic: features
    format: raw
    resolve: |
      SELECT o.id, json_build_object('action', o.event_type, 'feature_id', o.feature_id::text, 'event_version', o.feature_version,
        'geometry_version', f.version, 'geometry', f.shape)
      FROM feature_outbox o LEFT JOIN features f ON f.id = o.feature_id
      WHERE o.id = ANY($1)
`
			clitest.WriteFile(t, config, text)
			clitest.Must(t, nil, "migrate", "up", "--config", config, "--broker", "stdout:")
			outs := []string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}
			var relays []clitest.Running
			patient := []string{"POSTRIDER_RELAY__LEASE=90s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=40s"} // each event is counted
			for _, out := range outs {
				relays = append(relays, clitest.StartRelay(t, patient, "--config", config, "--broker", "file:"+out))
			}
			sent := func() string {
				all := ""
				for _, out := range outs {
					part, _ := os.ReadFile(out) // not there before its relay sends
					all += string(part)
				}
				return strings.NewReplacer(`\`, "", " ", "").Replace(all)
			}
			clitest.Eventually(t, func() bool { return strings.Count(sent(), `"event_version"`) >= 600 }, func() string {
				return relays[0].Errors.String() + relays[1].Errors.String()
			})
			for _, r := range relays {
				r.MustStop(t)
			}
			all := sent()
			for what, want := range map[string]int{`"event_version"`: 600, `"geometry_version":5,"geometry":{"type":"Point"}`: 500, `"geometry_version":null,"geometry":null`: 100} {
				if n := strings.Count(all, what); n != want {
					t.Errorf("%s: %d times, want %d", what, n, want)
				}
			}
		})
	}
}
