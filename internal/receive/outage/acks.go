package outage

import (
	"log/slog"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

const (
	// A lost connection fails acknowledgements too, so failures count once they have gone on this long.
	ackPatience = 2 * time.Second
	// The messages may go to another process, so failures that have stopped are forgotten.
	ackMemory = 5 * time.Minute
)

// Acks notices a broker that delivers messages but refuses their acknowledgements. The zero
// value is ready, and safe for concurrent use.
type Acks struct {
	mu          sync.Mutex
	first, last time.Time // of the failures since the last success
	cause       string
}

// Record takes the result of an acknowledgement. lost is closed if the broker has taken the
// message back, which explains a failure.
func (a *Acks) Record(log *slog.Logger, lost <-chan struct{}, err error) {
	select {
	case <-lost:
		return
	default:
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch a.last = time.Now(); {
	case err == nil:
		if a.cause != "" {
			log.Info("the broker accepts acknowledgements again")
		}
		a.first, a.cause = time.Time{}, ""
	case a.first.IsZero():
		a.first = a.last
	case a.cause == "" && a.last.Sub(a.first) >= ackPatience:
		a.cause = "acknowledge a message: " + errclass.CleanText(err.Error(), 1000)
		log.Warn("the broker refuses acknowledgements: messages come again, and can hold up others", "error", a.cause)
	}
}

// Cause returns why acknowledgements keep failing, or "".
func (a *Acks) Cause() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Since(a.last) > ackMemory {
		return ""
	}
	return a.cause
}
