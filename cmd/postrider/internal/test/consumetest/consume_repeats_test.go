package consumetest

import (
	"errors"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestConsume_AnIntakeKnowsItsClaims(t *testing.T) {
	t.Parallel()
	eachIntake(t, "mongodb", func(t *testing.T, _ []string, table dbapi.Intake) {
		_, err := table.Store(t.Context(), dbapi.Batch{Consumer: "a", Messages: []dbapi.Message{{ID: "1"}, {ID: "1", New: true}, {ID: "x y"}}})
		testutil.Must(t, err)
		_, err = table.Store(t.Context(), dbapi.Batch{Consumer: "a", Messages: []dbapi.Message{{ID: "2"}, {ID: "1", New: true}}})
		if !errors.Is(err, dbapi.ErrClaimed) {
			t.Errorf("a claim that is not new: %v", err)
		}
		for name, want := range map[string][]string{"a": {"1", "x y"}, "b": nil} {
			got, err := table.Claimed(t.Context(), name, []string{"", "1", "2", "X Y", "x y"})
			if slices.Sort(got); err != nil || !slices.Equal(got, want) {
				t.Errorf("consumer %s has %q, want %q: %v", name, got, want, err)
			}
		}
	})
}
