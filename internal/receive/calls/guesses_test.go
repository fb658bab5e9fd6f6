package calls

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
)

var errReset = Guessed(errors.New("connection reset"))

func TestGuesses_UseAttemptsOnlyWhileTheirOwnTypePasses(t *testing.T) {
	mail, order := kind{"shop", "mail"}, kind{"shop", "order"}
	withEachLimit(t, 4, func(h *handler) {
		fail := func(counts bool, when string) {
			t.Helper()
			if err := h.call("bad", mail, errReset); errclass.IsRejected(err) != counts || errclass.IsUnavailable(err) == counts {
				t.Fatalf("%s, the result has the class %s", when, errclass.ClassOf(err))
			}
		}
		for range 30 {
			h.pass(order, 20)
			fail(false, "while only another type passes")
		}
		for evidence := 1; evidence <= 5; evidence++ {
			h.pass(mail, 20)
			fail(evidence >= 3, "with evidence "+strconv.Itoa(evidence))
		}
		fail(false, "in a later outage")
	})
}

func TestGuesses_ACallFromBeforeTheFailureIsNoEvidence(t *testing.T) {
	withEachLimit(t, 4, func(h *handler) {
		for range 30 {
			early := h.try("early", kind{})
			if err := h.call("bad", kind{}, errReset); errclass.IsRejected(err) {
				t.Fatal("the failure has used an attempt")
			}
			h.End("early", nil)
			<-early //nolint:errcheck // only its end matters
		}
	})
}

func TestGuesses_AServerThatDropsHalfOfItsRequestsCostsHardlyAnyAttempt(t *testing.T) {
	const events = 20000
	p, random, attempts := New(Config{}), rand.New(rand.NewPCG(1, 2)), 0
	var waiting []*call
	for n := 0; n < events; {
		for ; len(waiting) < 8; n++ {
			waiting = append(waiting, &call{name: strconv.Itoa(n)})
		}
		c, outcome := waiting[0], []error{nil, errReset}[random.IntN(2)]
		waiting, c.number = waiting[1:], p.timeouts.nextNumber()
		if errclass.IsRejected(p.guesses.judge(c, outcome, c.number)) {
			attempts++
		}
		if outcome != nil {
			waiting = append(waiting, c)
		}
	}
	if attempts > events/2000 {
		t.Errorf("%d events have used %d attempts", events, attempts)
	}
}
