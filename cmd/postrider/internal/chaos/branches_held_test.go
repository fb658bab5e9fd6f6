//go:build linux

package chaos

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

const (
	thirdRelease   = "dbffa5a3bf384b2585db8df9b0d424ecfc69d0ae"
	deleteControls = "DELETE FROM outbox_control"
)

// A release gets past the version fence after a restore or a freeze, and may then read held rows
// before their guards. Without any guards, it always does.
func TestBranches_EarlierReleasesSendNoHeldCopy(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	releases := []string{testenv.ReleasedCommand(t, thirdRelease), testenv.ReleasedCommand(t, fourthRelease)}
	eachStore(t, plan{relays: 1}, func(s *stage) {
		settings, err := os.ReadFile(s.relays[0].config)
		testutil.Must(s, err)
		sw := newSwitchover(s.T, string(regexp.MustCompile(`databases: .*`).Find(settings)))
		tried := releases
		if s.mongo == nil && s.maria == nil { // on PostgreSQL, "relay --once" of the third waits two minutes for such a retry
			tried = releases[1:]
		}
		keepsHeldCopies(sw, tried, s.mongo != nil, func() { s.removeFence(); s.removeControls() })
	})
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		file := filepath.Join(t.TempDir(), "app.db")
		postrider(t, "migrate", "up", "--database", "sqlite:"+file)
		keepsHeldCopies(newSwitchover(t, fmt.Sprintf("databases: [{url: %q}]", "sqlite:"+file)), releases, false, func() {
			db, err := sql.Open("sqlite", file)
			testutil.Must(t, err)
			defer db.Close()
			_, err = db.ExecContext(t.Context(), lowerFence+"; "+deleteControls)
			testutil.Must(t, err)
		})
	})
}

// keepsHeldCopies gives the releases a due retry with a copy behind it, one without a key, and
// copies that are behind nothing any more. blocks says that the releases block what they cannot send.
func keepsHeldCopies(s switchover, releases []string, blocks bool, unguard func()) {
	current := testenv.Command(s)
	states := func() string {
		found := regexp.MustCompile(`held:\w+`).FindAllString(s.operate("events", "--state", "held"), -1)
		return strings.Join(slices.Sorted(slices.Values(found)), " ")
	}
	const held = "held:behind held:behind held:behind held:retry held:retry"
	for round, released := range releases {
		sent := 5 * round
		s.route(`{branches: [{name: b, destination: "{header.none}", on_failure: block}]}`)
		for i, key := range []string{"k", "k", "j", "j", "j", ""} {
			s.operate("write", "--topic", "orders", "--key", key, "--payload", fmt.Sprintf(`{"n":%d%d}`, round+1, i))
		}
		s.once(current, "delivered 0", sent)
		s.operate("skip", "--key", "j", "--yes")
		s.operate("retry", "--topic", "orders", "--yes")
		if got := states(); got != held {
			s.Fatalf("the copies are %s, want %s", got, held)
		}

		unguard()
		s.route(`{}`)
		s.once(released, "delivered 0", sent)

		if blocks {
			s.operate("retry", "--topic", "orders", "--yes")
		} else if got := states(); got != held {
			s.Fatalf("the release has left the copies %s, want %s", got, held)
		}
		s.route(`{branches: [{name: b}]}`)
		s.once(current, "delivered 5", sent+5)
		got, n := s.order(fmt.Sprint(round+1)), 10*(round+1)
		for _, first := range []int{n, n + 3} {
			if !regexp.MustCompile(fmt.Sprintf(`%d.*%d`, first, first+1)).MatchString(got) {
				s.Errorf("the events are out of order: %s", got)
			}
		}
	}
}

func (s *stage) removeControls() {
	var err error
	switch {
	case s.mongo != nil:
		_, err = s.mongo.Control.DeleteMany(s.Context(), bson.M{})
	case s.maria != nil:
		_, err = s.maria.db.ExecContext(s.Context(), deleteControls)
	default:
		s.exec(deleteControls)
	}
	testutil.Must(s, err)
}
