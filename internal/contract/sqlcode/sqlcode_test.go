package sqlcode

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

type pgError string

func (e pgError) Error() string    { return "a message that quotes Error 1213 (40001)" }
func (e pgError) SQLState() string { return string(e) }

func TestOf_BothDatabasesAgree(t *testing.T) {
	for _, c := range []struct {
		postgres                 pgError
		mysql                    string
		kind                     Kind
		busy, unavailable, stale bool
	}{
		{"55P03", "1205 (HY000)", LockTimeout, true, false, false},
		{"40003", "1020 (HY000)", Conflict, true, false, false},
		{"40001", "1644 (40001)", Serialization, true, false, false},
		{"28P01", "1045 (28000)", LoginRefused, false, true, false},
		{"58030", "1644 (58000)", ServerFailure, false, true, false},
		{"25006", "1290 (HY000)", ReadOnly, false, true, true},
		{"57P01", "1053 (08S01)", Stopping, false, true, true},
		{"08006", "1047 (08S01)", Disconnected, false, true, true},
		{"25P04", "1644 (25P04)", TransactionTimeout, false, true, true},
		{"42P05", "1644 (26000)", LostStatement, false, false, true},
		{"42501", "1142 (42000)", Denied, false, false, false},
		{"P0001", "1644 (45000)", Raised, false, false, false},
		{"23505", "1062 (23000)", Other, false, false, false},
	} {
		for _, err := range []error{c.postgres, errors.New("Error " + c.mysql + ": text")} {
			if k := Of(fmt.Errorf("fetch: %w", err)); k != c.kind || k.Busy() != c.busy || k.Unavailable() != c.unavailable || k.Stale() != c.stale {
				t.Errorf("%s is of kind %d, want %+v", State(err), k, c)
			}
		}
	}
	if Of(nil) != None || Of(errors.New("EOF")) != None {
		t.Error("an error that no server sent has a kind")
	}
}

func TestTrouble_NoAnswerOfAServerIsUnreachable(t *testing.T) {
	for kind := Other; kind <= Internal; kind++ {
		if category, _ := kind.Trouble(); strings.Contains(category, "unreachable") {
			t.Errorf("kind %d: %s", kind, category)
		}
	}
}

func TestLacksSpace_KnowsAFullDiskAndAQuota(t *testing.T) {
	for text, lacks := range map[string]bool{"No space left on device": true, "Disk quota exceeded": true, "Input/output error": false} {
		for _, err := range []error{fmt.Errorf("%w: %s", pgError("XX000"), text), errors.New("Error 1030 (HY000): Got error " + text)} {
			if LacksSpace(err) != lacks {
				t.Errorf("%v: want %v", err, lacks)
			}
		}
		if LacksSpace(errors.New(text)) {
			t.Errorf("%q counts although no server has sent it", text)
		}
	}
}
