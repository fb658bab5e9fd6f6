package switchover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/db/sighting"
)

const sharedFor = 2 * time.Second

// tenant is one of several databases at an address.
type tenant struct {
	*pooledClient
	route  Route
	pooler bool
	logins int
}

type tenantProbe struct {
	*server
	pooler bool
}

func (p tenantProbe) Process(context.Context) string {
	if p.pooler {
		return ""
	}
	return p.ID
}

func newTenant(ctx context.Context, t *testing.T, first *server, pooler bool) *tenant {
	c := &tenant{pooledClient: newPooledClient(t, first), route: Route{Address: "db"}, pooler: pooler}
	c.Sharing(func(context.Context) Route { return c.route })
	c.dial = func(context.Context) (Probe, error) {
		c.logins++
		return tenantProbe{c.resolve(), c.pooler}, nil
	}
	c.moved(ctx, t)
	c.logins = 0
	return c
}

func (c *tenant) moved(ctx context.Context, t *testing.T) bool {
	t.Helper()
	r, err := c.Check(ctx, "outbox")
	if err != nil {
		t.Fatal(err)
	}
	return r.Moved
}

func TestSharing_OneLoginServesAllUntilTheServerChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, blue, green := sighting.With(t.Context(), new(sighting.Board), sharedFor), primary("blue"), primary("green")
		tenants := make([]*tenant, 100)
		for i := range tenants {
			tenants[i] = newTenant(ctx, t, blue, false)
		}
		round := func(on *server) (moves, logins int) {
			time.Sleep(sharedFor)
			for _, c := range tenants {
				c.point(on)
				c.logins = 0
				if c.moved(ctx, t) {
					moves++
				}
				logins += c.logins
			}
			return moves, logins
		}
		for _, servers := range [][2]*server{{blue, green}, {green, blue}} {
			round(servers[0])
			moves, logins := round(servers[0])
			if moves != 0 || logins != 1 {
				t.Errorf("at rest: %d moves and %d logins", moves, logins)
			}
			moves, _ = round(servers[1])
			if moves != len(tenants) {
				t.Errorf("%d of %d databases have moved", moves, len(tenants))
			}
		}
	})
}

func TestSharing_HidesNoMoveOfOneDatabase(t *testing.T) {
	for name, c := range map[string]struct {
		pooler bool
		change func(*tenant)
	}{
		"another address":      {change: func(c *tenant) { c.route.Address = "other" }},
		"another database":     {change: func(c *tenant) { c.route.Login = "other" }},
		"a refused connection": {change: func(c *tenant) { c.ResetAll() }},
		"a pooler":             {pooler: true, change: func(*tenant) {}},
		"an unnoticed pooler":  {change: func(*tenant) { time.Sleep(ownEvery + time.Second) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, blue := sighting.With(t.Context(), new(sighting.Board), sharedFor), primary("blue")
				stays, moves := newTenant(ctx, t, blue, c.pooler), newTenant(ctx, t, blue, c.pooler)
				moves.point(primary("green"))
				c.change(moves)
				stays.moved(ctx, t)
				stays.moved(ctx, t)
				moved := moves.moved(ctx, t)
				if !moved {
					t.Error("the move went unnoticed")
				}
			})
		})
	}
}
