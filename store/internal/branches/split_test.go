package branches

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

var errConstraint = errors.New("constraint")

// table is a database that refuses some rows, and counts its work.
type table struct {
	bad         map[storeapi.RowID]bool
	most        int // rows of one transaction
	split       []storeapi.RowID
	tries, rows int
	largest     int // in copies
}

func (x *table) try(part Part) (int, error) {
	x.tries, x.rows, x.largest = x.tries+1, x.rows+len(part.Rows), max(x.largest, len(part.Rows)*2)
	rows := part.Rows[:min(len(part.Rows), x.most)]
	if slices.ContainsFunc(rows, func(r Row) bool { return x.bad[r.ID] }) {
		return 0, Refused(errConstraint)
	}
	for _, r := range rows {
		x.split = append(x.split, r.ID)
	}
	return len(rows), nil
}

func batch(n int, key func(int) string) storeapi.Split {
	s := storeapi.Split{Topic: "t", Branches: []string{"a", "b"}}
	for i := range n {
		s.Rows = append(s.Rows, storeapi.SplitRow{Ref: storeapi.Ref{ID: storeapi.IntID(int64(i))}, Key: key(i), Branches: s.Branches})
	}
	return s
}

func splitOne(s storeapi.Split, maxCopies int, try Try) ([]error, error) {
	result := Split([]storeapi.Split{s}, maxCopies, try)[0]
	return result.Refused, result.Err
}

func keyless(int) string { return "" }

func TestSplit_EqualsSplittingRowByRow(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		keys, share, maxCopies := 1+random.IntN(30), random.Float64()*random.Float64(), 2+random.IntN(300)
		s := batch(random.IntN(200), func(int) string { return fmt.Sprintf("%.d", random.IntN(keys)) })
		x := &table{bad: map[storeapi.RowID]bool{}, most: 1 + random.IntN(200)}
		var wantSplit []storeapi.RowID
		want, stopped := make([]error, len(s.Rows)), map[string]bool{}
		for i, row := range s.Rows {
			switch x.bad[row.ID] = random.Float64() < share; {
			case stopped[row.Key]:
				want[i] = storeapi.ErrBehindRefused
			case x.bad[row.ID]:
				want[i], stopped[row.Key] = errConstraint, row.Key != ""
			default:
				wantSplit = append(wantSplit, row.ID)
			}
		}
		if errors.Join(want...) == nil {
			want = nil
		}
		refused, err := splitOne(s, maxCopies, x.try)
		if err != nil || !slices.Equal(refused, want) || !slices.Equal(x.split, wantSplit) || x.largest > maxCopies {
			t.Fatalf("seed %d: refused %v, want %v; split %v, want %v; %d copies at once; %v", seed, refused, want, x.split, wantSplit, x.largest, err)
		}
	}
}

func TestSplit_RefusalsCostLinearWork(t *testing.T) {
	const n = 20000
	for every, tries := range map[int]int{1: n + 20, 2: 2*n + 20, 100: n / 4, n: 40, n + 1: 1} {
		x := &table{bad: map[storeapi.RowID]bool{}, most: n}
		for i := every - 1; i < n; i += every {
			x.bad[storeapi.IntID(int64(i))] = true
		}
		if _, err := splitOne(batch(n, keyless), 2*n, x.try); err != nil || len(x.split) != n-len(x.bad) || x.tries > tries || x.rows > 8*n {
			t.Errorf("one row in %d refused: %d split, in %d transactions over %d rows, %v", every, len(x.split), x.tries, x.rows, err)
		}
	}
}

func TestSplit_OtherBranchesMeansThatNothingHasChanged(t *testing.T) {
	for _, failAt := range []int{1, 2} {
		tries := 0
		_, err := splitOne(batch(2, keyless), 2, func(part Part) (int, error) {
			if tries++; tries == failAt {
				return 0, part.CheckRecords(nil)
			}
			return 1, nil
		})
		if err == nil || errors.Is(err, storeapi.ErrOtherBranches) != (failAt == 1) {
			t.Errorf("at transaction %d: %v", failAt, err)
		}
	}
}

func TestSplit_RefusesToLoseARowOrToLeaveACopyUnguarded(t *testing.T) {
	for _, names := range [][]string{nil, {"a", "c"}} {
		s, x := batch(2, keyless), &table{most: 2}
		s.Rows[1].Branches = names
		if _, err := splitOne(s, 100, x.try); err == nil || x.tries > 0 {
			t.Errorf("branches %v: %d transactions, %v", names, x.tries, err)
		}
	}
}

// Some rows of the table are left out of the call, and others change places in it.
func TestSplit_NoRowOvertakesAnEarlierOne(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 1))
		keys := 1 + random.IntN(30)
		s := batch(2+random.IntN(100), func(int) string { return fmt.Sprintf("%.d", random.IntN(keys)) })
		all, x := slices.Clone(s.Rows), &table{bad: map[storeapi.RowID]bool{s.Rows[random.IntN(len(s.Rows))].ID: true}, most: 1 + random.IntN(100)}
		i, j := random.IntN(len(all)), random.IntN(len(all))
		s.Rows[i], s.Rows[j] = s.Rows[j], s.Rows[i]
		s.Rows = slices.DeleteFunc(s.Rows, func(storeapi.SplitRow) bool { return random.IntN(10) == 0 })
		var want []storeapi.RowID
		stopped := map[string]bool{}
		for _, row := range s.Rows {
			waits := slices.ContainsFunc(all[:row.ID.Int()], func(r storeapi.SplitRow) bool { return r.Key == row.Key && !slices.Contains(want, r.ID) })
			if stopped[row.Key] = row.Key != "" && (stopped[row.Key] || waits || x.bad[row.ID]); !stopped[row.Key] && !x.bad[row.ID] {
				want = append(want, row.ID)
			}
		}
		results, err := splitOne(s, 2+random.IntN(300), func(part Part) (int, error) {
			earlier := Earlier{}
			for _, r := range all {
				if !slices.Contains(x.split, r.ID) && !slices.ContainsFunc(part.Rows, func(p Row) bool { return p.ID == r.ID }) {
					earlier.Note(storeapi.Key{Topic: s.Topic, Key: r.Key}, r.ID.Int())
				}
			}
			if err := earlier.Check(part.Rows); err != nil {
				return 0, err
			}
			return x.try(part)
		})
		if err != nil || !slices.Equal(x.split, want) {
			t.Fatalf("seed %d: split %v, want %v; %v", seed, x.split, want, err)
		}
		for i, row := range s.Rows {
			if stays := results != nil && results[i] != nil; stays == slices.Contains(want, row.ID) {
				t.Fatalf("seed %d: row %d has the wrong result in %v", seed, i, results)
			}
		}
	}
}

func TestSplit_AFailureSparesTheTopicsOfEarlierTransactions(t *testing.T) {
	splits, tries := make([]storeapi.Split, 10*maxTopics), 0
	for i := range splits {
		splits[i] = batch(2, keyless)
		splits[i].Topic = fmt.Sprint("t", i)
	}
	results := Split(splits, 100*maxTopics, func(part Part) (int, error) {
		tries++
		if tries == 10 {
			return 0, errConstraint
		}
		return len(part.Rows), nil
	})
	for i, result := range results {
		if (result.Err == nil) != (i < 9*maxTopics) {
			t.Fatalf("topic %d: %v", i, result.Err)
		}
	}
}
