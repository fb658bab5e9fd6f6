package pgserver

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestRouter_SharesNothingIfEachDatabaseChoosesItsServer(t *testing.T) {
	t.Parallel()
	for url, shares := range map[string]bool{
		"postgres://a/shop": true,
		"postgres://a,b/shop?target_session_attrs=read-write": false,
	} {
		route := Router(func(context.Context) (*pgconn.Config, error) { return pgconn.ParseConfig(url) })(t.Context())
		if shares != (route.Address != "") {
			t.Errorf("%s has the route %q", url, route)
		}
	}
}
