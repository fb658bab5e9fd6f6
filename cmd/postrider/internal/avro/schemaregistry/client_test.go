package schemaregistry

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

const secret = "c4nary-pa55word"

func newMock(t *testing.T, options ...srfake.Option) *srfake.Registry {
	mock := srfake.New(options...)
	t.Cleanup(mock.Close)
	mock.SeedSchema("orders-value", 1, 1, sr.Schema{Schema: `"int"`})
	return mock
}

func serializerFor(registry config.Registry) relay.Serializer {
	return new(Pool).Serializer(settingsFor(registry))
}

func fileWith(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "file")
	testutil.Must(t, os.WriteFile(path, content, 0o600))
	return path
}

func TestSerializer_SubjectsVersionsAndReferences(t *testing.T) {
	mock, pool := newMock(t), new(Pool)
	unit := sr.SchemaReference{Name: "shop.Unit", Subject: "common/unit", Version: 1}
	mock.SeedSchema("orders-value", 2, 2, sr.Schema{Schema: `"long"`})
	mock.SeedSchema(unit.Subject, 1, 3, sr.Schema{Schema: `{"type":"enum","name":"shop.Unit","symbols":["G","KG"]}`})
	mock.SeedSchema("item", 1, 4, sr.Schema{Schema: `{"type":"record","name":"shop.Item","fields":[{"name":"unit","type":["null","Unit"]}]}`, References: []sr.SchemaReference{unit}})
	mock.SeedSchema("order-shop.Placed", 1, 5, sr.Schema{Schema: `["shop.Unit","shop.Item"]`, References: []sr.SchemaReference{{Name: "shop.Item", Subject: "item", Version: 1}, unit}})
	settings := settingsFor(config.Registry{URL: mock.URL()})
	encodes(t, pool.Serializer(settings), "1", "\x02\x02")
	settings.Version = 1
	pinned := pool.Serializer(settings)
	encodes(t, pinned, "1", "\x01\x02")
	refuses(t, pinned, "2147483648", relay.IsPermanent, "out of range")
	if pinned != pool.Serializer(settings) {
		t.Error("a reload would replace an unchanged serializer")
	}
	settings.Subject = "{topic}-shop.{type}"
	encodes(t, pool.Serializer(settings), `{"unit":"KG"}`, "\x05\x02\x02\x02")
	if text, err := pool.Deserializer(settings.Registry).Deserialize(t.Context(), "orders", "", []byte{0, 0, 0, 0, 5, 2, 2, 2}); string(text) != `{"unit":"KG"}` {
		t.Errorf("decoded %s, %v", text, err)
	}
	settings.Version = 9
	refuses(t, pool.Serializer(settings), "1", relay.IsUnavailable, "not registered")
}

func TestSerializer_ReplacesOnlyAContentTypeThatIsSent(t *testing.T) {
	e := eventOf("1")
	e.Headers = map[string]string{"Content-Type": "application/json"}
	got, err := serializerFor(config.Registry{URL: newMock(t).URL()}).Serialize(t.Context(), e)
	if err != nil || got.ContentType != "" || got.Headers["Content-Type"] != contentType || e.Headers["Content-Type"] == contentType {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestFetch_LogsInAndVerifiesTheServer(t *testing.T) {
	basic := newMock(t, srfake.WithAuth("Basic "+base64.StdEncoding.EncodeToString([]byte("key:"+secret)))).URL()
	bearer := httptest.NewTLSServer(newMock(t, srfake.WithAuth("Bearer "+secret)).Handler())
	defer bearer.Close()
	file, ca := fileWith(t, []byte(secret+"\n")), fileWith(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: bearer.Certificate().Raw}))
	for _, registry := range []config.Registry{
		{URL: strings.Replace(basic, "//", "//key:"+secret+"@", 1)},
		{URL: basic, Username: "key", Password: secret},
		{URL: bearer.URL + ", " + basic, Username: "key", PasswordFile: file},
		{URL: bearer.URL, TokenFile: file, TLS: config.TLS{CAFile: ca}},
	} {
		encodes(t, serializerFor(registry), "1", "\x01\x02")
	}
	refuses(t, serializerFor(config.Registry{URL: basic, Username: "other", Password: secret}), "1", relay.IsUnavailable, "status 40")
	refuses(t, serializerFor(config.Registry{URL: strings.Replace(bearer.URL, "//", "//"+secret+"@", 1)}), "1", relay.IsUnavailable, "certificate")
}

func TestFetch_NoResponseCostsAnEvent(t *testing.T) {
	for _, c := range []struct {
		status, repeat int
		body, want     string
	}{
		{500, 1, secret, "status 500"},
		{404, 1, "<html>", "status 404"},
		{200, 1, "<html>", "invalid character"},
		{200, 1, "{}", "holds no schema"},
		{200, 1, `{"id":1,"schema":"x","schemaType":"PROTOBUF"}`, "its type is PROTOBUF"},
		{200, 1, `{"id":1,"schema":"\"Loop\"","references":[{"subject":"s","version":1}]}`, "not a usable Avro schema"},
		{200, 10, strings.Repeat(" ", maxResponseBytes), "too large"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			for range c.repeat {
				fmt.Fprint(w, c.body)
			}
		}))
		refuses(t, serializerFor(config.Registry{URL: server.URL}), "1", relay.IsUnavailable, c.want)
		server.Close()
	}
}

func TestDeserializer_IgnoresAnInvalidDefault(t *testing.T) {
	registry := srfake.New()
	t.Cleanup(registry.Close)
	registry.SeedSchema("old", 1, 7, sr.Schema{Schema: `{"type":"record","name":"R","fields":[{"name":"default","type":["null","long"],"default":"null"}]}`})
	text, err := new(Pool).Deserializer(config.Registry{URL: registry.URL()}).Deserialize(t.Context(), "orders", "", []byte{0, 0, 0, 0, 7, 2, 2})
	if err != nil || string(text) != `{"default":1}` {
		t.Errorf("got %s, %v", text, err)
	}
}

func TestFetch_GetsOneOAuthTokenForAllSubjects(t *testing.T) {
	var issued atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if _, password, _ := r.BasicAuth(); password != secret {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprintf(w, `{"access_token":"token-%d","expires_in":3600}`, issued.Add(1))
	}))
	defer provider.Close()
	mock, pool := newMock(t, srfake.WithAuth("Bearer token-1")), new(Pool)
	mock.SeedSchema("other", 1, 2, sr.Schema{Schema: `"long"`})
	settings := settingsFor(config.Registry{URL: mock.URL(), OAuth: config.OAuth{TokenURL: provider.URL, ClientID: "relay", ClientSecret: secret}})
	encodes(t, pool.Serializer(settings), "1", "\x01\x02")
	settings.Subject = "other"
	encodes(t, pool.Serializer(settings), "1", "\x02\x02")
	settings.Registry.OAuth.ClientSecret = "wrong"
	refuses(t, pool.Serializer(settings), "1", relay.IsUnavailable, "token endpoint answered with status 401")
}
