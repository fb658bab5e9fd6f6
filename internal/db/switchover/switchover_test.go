package switchover

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay/driver"
)

type server struct {
	Server
	down    bool
	pending int64
	data    string
	beat    int
	probes  atomic.Int64 // that are open
}

func primary(name string) *server {
	return &server{Server: Server{ID: name + "1", Name: name, Writable: true}}
}

func (s *server) Identify(context.Context) (Server, error) {
	if s.down {
		return Server{}, errors.New("connection reset")
	}
	return s.Server, nil
}

func (s *server) Count(context.Context, string) (int64, error) { return s.pending, nil }
func (s *server) Close()                                       { s.probes.Add(-1) }

// client has one connection, and replaces it when it is ended.
type client struct {
	*Tracker
	resolve    func() *server
	on         *server
	reconnects int
}

func newClient(t *testing.T, first *server) *client {
	c := &client{}
	c.Tracker = New(func(context.Context) (Probe, error) {
		s := c.resolve()
		s.probes.Add(1)
		return s, nil
	})
	c.point(first)
	c.connect()
	c.expect(t, driver.Switchover{}, first)
	return c
}

func (c *client) point(s *server) { c.resolve = func() *server { return s } }

func (c *client) connect() {
	c.on = c.resolve()
	c.Add(Link{Server: c.on.Server, End: func() { c.reconnects++; c.connect() }})
}

func (c *client) expect(t *testing.T, want driver.Switchover, on *server) {
	t.Helper()
	if r, err := c.Check(t.Context(), "outbox"); err != nil || r.Switchover != want || c.on != on {
		t.Fatalf("%+v (%v) on %s, want %+v on %s", r.Switchover, err, c.on.ID, want, on.ID)
	}
}

func TestCheck_FollowsAMoveAndWatchesTheOldServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blue, green := primary("blue"), primary("green")
		c := newClient(t, blue)
		blue.pending, green.Writable = 3, false
		c.point(green)
		c.expect(t, driver.Switchover{}, blue)
		green.Writable = true
		c.expect(t, driver.Switchover{From: "blue", To: "green", Moved: true, Left: 3}, green)
		c.expect(t, driver.Switchover{}, green)
		blue.pending = 0
		c.expect(t, driver.Switchover{From: "blue", To: "green"}, green)
		time.Sleep(10 * watchFor)
		if c.expect(t, driver.Switchover{}, green); blue.probes.Load() != 0 {
			t.Error("the old server is still watched")
		}
		c.point(blue)
		c.expect(t, driver.Switchover{From: "green", To: "blue", Moved: true}, blue)
		if c.Close(); blue.probes.Load() != 0 || green.probes.Load() != 0 {
			t.Error("connections are open after Close")
		}
	})
}

// refusal is an error of PostgreSQL with this SQLSTATE.
type refusal string

func (r refusal) Error() string    { return "login refused with " + string(r) }
func (r refusal) SQLState() string { return string(r) }

func TestCheck_GivesUpItsConnectionAtAFullServerOrPooler(t *testing.T) {
	for state, want := range map[refusal]int64{"53300": 0, "08P01": 0, "XX000": 0, "28P01": 1} {
		db, full := primary("db"), false
		tracker := New(func(context.Context) (Probe, error) {
			if full {
				return nil, state
			}
			db.probes.Add(1)
			return db, nil
		})
		for _, full = range []bool{false, true, false} {
			if _, err := tracker.Check(t.Context(), "outbox"); (err != nil) != full {
				t.Errorf("%s: the check returned %v while full is %t", state, err, full)
			}
		}
		if got := db.probes.Load(); got != want {
			t.Errorf("%s: %d connections stay open, want %d", state, got, want)
		}
		tracker.Close()
	}
}

func TestCheck_TellsARestartFromACloneAndAFailover(t *testing.T) {
	for name, test := range map[string]struct {
		newName string
		oldDown bool
		want    driver.Switchover
	}{
		"restart":  {"db", true, driver.Switchover{}},
		"clone":    {"db", false, driver.Switchover{From: "db (db1)", To: "db (2)", Moved: true}},
		"failover": {"other", true, driver.Switchover{From: "db", To: "other", Moved: true, Left: -1}},
	} {
		t.Run(name, func(t *testing.T) {
			old, next := primary("db"), primary(test.newName)
			c := newClient(t, old)
			old.down, next.ID = test.oldDown, "2"
			c.point(next)
			c.Add(Link{Server: next.Server, End: func() { t.Error("a connection to the new server was ended") }})
			c.expect(t, test.want, next)
		})
	}
}

func TestCheck_SeveralServersCauseNoLoop(t *testing.T) {
	random, turn := rand.New(rand.NewPCG(1, 2)), 0
	for name, test := range map[string]struct {
		pick func() int
		most int
	}{
		"in turn":          {func() int { turn++; return turn % 2 }, 0},
		"at random":        {func() int { return random.IntN(2) }, 6},
		"mostly one":       {func() int { return min(random.IntN(20), 1) }, 8},
		"cached for 30 s":  {func() int { return int(time.Now().Unix() / 30 % 2) }, 4},
		"cached for 5 min": {func() int { return int(time.Now().Unix() / 300 % 2) }, 10},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers := []*server{primary("a"), primary("b")}
				c := newClient(t, servers[0])
				c.resolve = func() *server { return servers[test.pick()] }
				checkFor := func(d time.Duration) {
					for range d / Interval {
						time.Sleep(Interval)
						if _, err := c.Check(t.Context(), ""); err != nil {
							t.Fatal(err)
						}
					}
				}
				if checkFor(forgetAfter); c.reconnects > test.most {
					t.Errorf("%d reconnections in a day, want at most %d", c.reconnects, test.most)
				}
				c.point(primary("c"))
				if checkFor(Interval); c.on.Name != "c" {
					t.Error("a move to a new server was not followed at once")
				}
			})
		})
	}
}

func TestUnattended_ChecksOnlyWhileItHasConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		green := primary("green")
		var dials atomic.Int64
		tracker := Unattended(func(context.Context) (Probe, error) { dials.Add(1); green.probes.Add(1); return green, nil })
		ended, closed := make(chan struct{}), make(chan struct{})
		tracker.Add(Link{Server: primary("blue").Server, End: func() { close(ended) }})
		tracker.Add(Link{Server: green.Server, Closed: closed})
		<-ended
		close(closed)
		before := dials.Load()
		if time.Sleep(10 * Interval); dials.Load() != before || green.probes.Load() != 0 {
			t.Errorf("%d more probes, %d open", dials.Load()-before, green.probes.Load())
		}
	})
}
