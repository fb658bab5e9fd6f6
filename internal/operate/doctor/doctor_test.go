package doctor

import (
	"context"
	"errors"
	"testing"

	"github.com/postrider/postrider/relay/memory"
)

func TestExamine_ALackOfSpaceInAnyCheckNeedsAction(t *testing.T) {
	for text, want := range map[string]Severity{"Error 1114 (HY000): The table is full": Action, "Error 1227 (42000): Access denied": Unknown} {
		fails := Check{Name: "any", Run: func(context.Context) (Findings, error) { return nil, errors.New(text) }}
		if found := Examine(t.Context(), Database{Store: memory.New(memory.Config{}), InUse: true, More: []Check{fails}}).Findings; len(found) != 1 || found[0].Severity != want {
			t.Errorf("%s: %+v", text, found)
		}
	}
}
