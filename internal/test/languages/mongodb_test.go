//go:build unix

package languages

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/mongoinbox"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/mongodb"
)

// document is a line that the MongoDB peers read.
type document struct {
	ID             string            `json:"id"`
	Topic          string            `json:"topic"`
	Key            string            `json:"key"`
	Type           string            `json:"type"`
	Payload        []byte            `json:"payload_base64"`
	ContentType    string            `json:"content_type"`
	Headers        map[string]string `json:"headers"`
	SchemaVersion  int               `json:"schema_version"`
	SubjectVersion int64             `json:"subject_version,string"`
	Available      *int64            `json:"available_ms"`
}

func newDocument(key string, version int64) document {
	return document{
		ID: outbox.NewID().String(), Topic: topic, Key: key, SubjectVersion: version,
		ContentType: "application/json", Headers: map[string]string{},
	}
}

func TestMongoDB_LanguagesShareTheOutboxAndTheInbox(t *testing.T) {
	tier.Full(t)
	python := testenv.Cached(t, "sdk-python/bin/python3")
	testenv.Cached(t, "sdk-typescript")
	testenv.Cached(t, "sdk-java/repository")
	peer[event](t, nil, "../../../scripts/sdk-typescript.sh", "build")
	classpath := peer[event](t, nil, "../../../scripts/sdk-java.sh", "classpath", "boot3")[0]
	peers := map[string][]string{
		"java":       {"java", "-XX:TieredStopAtLevel=1", "-cp", classpath, "io.github.postrider.e2e.MongoPeer"},
		"python":     {python, "-B", "../../../sdk/python/tests/mongodb_peer.py"},
		"typescript": {"node", "../../../sdk/typescript/test/mongodb-peer.mjs"},
	}
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	store, err := mongodb.New(mongodb.Config{URL: server.URL("", "shop")})
	testutil.Must(t, err)
	defer store.Close()
	testutil.Must(t, store.Migrate(t.Context()))
	writer := leastUser(t, server, "writer", []string{"insert"}, "outbox")
	consumer := leastUser(t, server, "consumer", []string{"find", "insert", "update"}, "inbox", "inbox_version")

	t.Run("the store reads each language's events unchanged", func(t *testing.T) {
		var want []document
		for _, program := range peers {
			due, scheduled := awkwardDocuments()
			peer(t, append(due, scheduled), append(program, "write", writer)...)
			want = append(want, due...)
		}
		_, err := store.Open(t.Context())
		testutil.Must(t, err)
		fetched, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 100, Bytes: 1 << 20})
		if err != nil || len(fetched.Rows) != len(want) {
			t.Fatalf("fetched %d events, want the %d that are due: %v", len(fetched.Rows), len(want), err)
		}
		for i, row := range fetched.Rows {
			checkRow(t, row, want[i])
			var lanes driver.Lanes
			lanes.Add(storeapi.LaneOf(row.Key.Key, row.EventID))
			inLane, err := store.Fetch(t.Context(), storeapi.FetchQuery{Lanes: &lanes, Rows: 100, Bytes: 1 << 20})
			if err != nil || !slices.ContainsFunc(inLane.Rows, func(r storeapi.Row) bool { return r.ID == row.ID }) {
				t.Errorf("event %d is not in the lane of its key (error: %v)", i, err)
			}
		}
	})

	t.Run("each language respects the claims and versions of the others", func(t *testing.T) {
		// A double could not tell these versions apart.
		const base = 1 << 53
		var earlier []document
		for i, language := range slices.Repeat(append(slices.Sorted(maps.Keys(peers)), "go"), 2) {
			version := base + int64(i)
			fresh := []document{newDocument("", 0), newDocument("$ключ.😀", version)}
			lines, want := slices.Clone(earlier), slices.Repeat([]string{"skipped"}, len(earlier))
			if i > 0 { // a new id with the version that the previous language applied
				lines, want = append(lines, newDocument("$ключ.😀", version-1)), append(want, "skipped")
			}
			lines, want = append(lines, fresh...), append(want, "applied", "applied")
			var got []string
			if language == "go" {
				got = consumeDocuments(t, consumer, "$billing é", lines)
			} else {
				got = peer(t, lines, append(peers[language], "consume", consumer, "$billing é")...)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s in turn %d: %q, want %q", language, i, got, want)
			}
			earlier = append(earlier, fresh...)
		}
	})
}

// consumeDocuments applies the events in Go, and returns what a peer would print.
func consumeDocuments(t *testing.T, url, name string, lines []document) (outcomes []string) {
	t.Helper()
	db, err := mongobase.Connect(t.Context(), url, mongobase.Options{})
	testutil.Must(t, err)
	defer db.Close()
	box, err := mongoinbox.New(db.Database, inbox.Config{Versions: inbox.VersionsSkipStale})
	testutil.Must(t, err)
	session, err := db.Client().StartSession()
	testutil.Must(t, err)
	defer session.EndSession(t.Context())
	for _, d := range lines {
		m := inbox.Message{ID: d.ID, Topic: d.Topic, Key: d.Key, SubjectVersion: d.SubjectVersion}
		applied, err := session.WithTransaction(t.Context(), func(ctx context.Context) (any, error) {
			return box.Process(ctx, name, m, func(context.Context) error { return nil })
		})
		testutil.Must(t, err)
		outcomes = append(outcomes, map[any]string{true: "applied", false: "skipped"}[applied])
	}
	return outcomes
}

// leastUser returns the URL of a new user who may only take these actions on these collections.
func leastUser(t *testing.T, server *testenv.MongoDBServer, name string, actions []string, collections ...string) string {
	t.Helper()
	var privileges bson.A
	for _, collection := range collections {
		privileges = append(privileges, bson.M{"resource": bson.M{"db": "shop", "collection": collection}, "actions": actions})
	}
	server.Run(t, "shop", bson.D{{Key: "createRole", Value: name}, {Key: "privileges", Value: privileges}, {Key: "roles", Value: bson.A{}}})
	server.Run(t, "shop", bson.D{{Key: "createUser", Value: name}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A{name}}})
	return server.URL(name, "shop")
}

// awkwardDocuments returns new events that are due, and one that is scheduled for a distant time.
func awkwardDocuments() (due []document, scheduled document) {
	for _, e := range events {
		d := newDocument(e.Key, 0)
		d.Payload = e.Payload
		maps.Copy(d.Headers, e.Headers)
		due = append(due, d)
	}
	full := newDocument(strings.Repeat("🎉", 256), math.MaxInt64)
	full.Type, full.ContentType, full.SchemaVersion = "注文", "a/b; x=y", math.MaxInt32
	full.Headers = map[string]string{"$set": "$x", "a.b": "", "_bsontype": "Long", "__proto__": "é"}
	full.Available = new(int64(1_000_000_000_123))
	scheduled = newDocument("later", 0)
	scheduled.Available = new(int64(253_402_300_799_999))
	return append(due, full), scheduled
}

func checkRow(t *testing.T, row storeapi.Row, want document) {
	t.Helper()
	describe := func(d document) string {
		return fmt.Sprintf("%q %q %d %d", []string{d.ID, d.Topic, d.Key, d.Type, d.ContentType}, d.Headers, d.SchemaVersion, d.SubjectVersion)
	}
	got := document{
		ID: row.EventID.String(), Topic: row.Topic, Key: row.Key.Key, Type: row.Type, ContentType: row.ContentType,
		Headers: row.Headers, SchemaVersion: row.SchemaVersion, SubjectVersion: row.SubjectVersion,
	}
	if describe(got) != describe(want) || row.Flaw != "" {
		t.Errorf("read %s (flaw: %q), want %s", describe(got), row.Flaw, describe(want))
	}
	if !bytes.Equal(row.Payload, want.Payload) || (row.Payload == nil) != (want.Payload == nil) {
		t.Errorf("event %s has the payload %#v, want %#v", want.ID, row.Payload, want.Payload)
	}
	if want.Available != nil && row.Available.UnixMilli() != *want.Available {
		t.Errorf("event %s is available at %v, want %d ms after 1970", want.ID, row.Available, *want.Available)
	}
}
