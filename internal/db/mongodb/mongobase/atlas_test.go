package mongobase

import (
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/description"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/postrider/postrider/internal/contract/errclass"
)

func TestReadURL_OfAtlasAndCompass(t *testing.T) {
	queries := withoutDNS(t)
	for url, atlas := range map[string]bool{
		"mongodb+srv://app:secret@cluster0.example.mongodb.net/?retryWrites=true&w=majority&appName=Cluster0":     true,
		"mongodb+srv://app:secret@cluster0.example.mongodb.net/":                                                  true,
		"mongodb://app:secret@a.example.mongodb.net:27017,b.example.mongodb.net:27017/?ssl=true&authSource=admin": true,
		"mongodb://app:secret@127.0.0.1:27017/?authMechanism=DEFAULT":                                             false,
		"mongodb://app:secret@mongodb.net.invalid/admin?authMechanism=DEFAULT&appname=MongoDB%20Compass":          false,
	} {
		u, err := ReadURL(url)
		must(t, err)
		if database, err := u.Database("shop"); database != "shop" || err != nil || u.Atlas != atlas {
			t.Errorf("%s: %+v, %q, %v", url, u, database, err)
		}
	}
	_, err := ReadURL("mongodb+srv://app:<db_password>@cluster0.example.mongodb.net/")
	wantRefusal(t, err, "placeholder")
	if got := forDriver("mongodb://host/?authMechanism=DEFAULT&tls=true&tlsAllowInvalidCertificates=true", false); got != "mongodb://host/?tls=true&tlsInsecure=true" {
		t.Error(got)
	}
	if *queries != 0 {
		t.Errorf("%d DNS queries", *queries)
	}
}

func TestWrap_ExplainsTheErrorsOfAtlas(t *testing.T) {
	for _, c := range []struct {
		message, text string
		code          int
	}{
		{"user is not allowed to do action [insert] on [shop.outbox]", "lacks a privilege", CodeUnauthorized},
		{"bad auth : Authentication failed.", "refused the login", CodeLoginRefused},
		{"you are over your space quota, using 513 MB of 512 MB", "space quota", CodeNoSpace},
		{"cannot create a new collection -- already using 500 collections of 500", "limit of collections", codeAtlas},
		{"CMD_NOT_ALLOWED: replSetGetConfig", "does not allow", codeAtlas},
		{"something new", "Atlas refused", codeAtlas},
	} {
		err := Wrap("open", mongo.CommandError{Code: codeAtlas, Name: "AtlasError", Message: c.message + " secret"})
		if text := err.Error(); !strings.Contains(text, c.text) || strings.Contains(text, "secret") || Code(err) != c.code || errclass.HintOf(err) == "" {
			t.Errorf("%s: code %d, %v, hint %q", c.message, Code(err), err, errclass.HintOf(err))
		}
	}
	silent := topology.ServerSelectionError{Desc: description.Topology{Servers: []description.Server{{Addr: "a.example.mongodb.net:27017"}}}}
	if hint := errclass.HintOf(Wrap("open", silent)); !strings.Contains(hint, "IP access list") {
		t.Errorf("the hint is %q", hint)
	}
}

func TestInto_DoesWithoutAUUIDThatAtlasRefuses(t *testing.T) {
	db := fresh(t)
	up(t, db)
	refusals := 0
	for range 2 {
		must(t, db.Into(t.Context(), db.Relay, func(e Existing) error {
			if e.fields == nil {
				return nil
			}
			refusals++
			return mongo.CommandError{Code: codeAtlas, Message: "update is not allowed or the syntax is incorrect"}
		}))
	}
	if refusals != 1 {
		t.Errorf("%d writes had a UUID, want only the first", refusals)
	}
}
