package cli

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/operate/inspect"
)

func TestStatus_AnExampleBelongsToItsConcern(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	d.exec(t, `INSERT INTO outbox (topic, key, held, last_error) VALUES
		('bills', 'a', 'blocked', 'too large'), ('orders', 'b', 'retry', 'status 500'), ('b*', 'c', NULL, NULL)`)
	a := adviser{conn: connector{secrets: new(config.Scrubber)}}
	for _, c := range []struct {
		concern inspect.Concern
		want    string
	}{
		{inspect.Concern{State: "held"}, "bills"},
		{inspect.Concern{State: "held", Cause: "status 500"}, "orders"},
		{inspect.Concern{State: "held", Cause: `publish to webhook, topic "orders": status 502`}, "orders"},
		{inspect.Concern{State: "held", Cause: `publish to webhook, topic "users": status 502`}, ""},
		{inspect.Concern{Kind: "late", State: "pending", Topic: "orders"}, "orders"},
		{inspect.Concern{Kind: "late", State: "pending", Topic: "b*"}, "b*"},
		{inspect.Concern{Kind: "late"}, ""}, // a consumer's source is behind
	} {
		if got := a.example(t.Context(), config.Database{URL: d.url}, c.concern); got.Topic != c.want {
			t.Errorf("%+v: an event of topic %q, want %q", c.concern, got.Topic, c.want)
		}
	}
}
