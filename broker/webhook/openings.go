package webhook

import (
	"context"
	"net/http/httptrace"
	"sync"
	"time"
)

// openings bounds the connections that are being opened, over all hosts.
//
// An event for every customer would start thousands of TLS handshakes at once. They share the
// processor, so all end late together, and many requests time out just after they were sent. The
// receivers then get them again. Instead, a request waits for its opening before its timeout starts.
//
// A host that does not answer must not keep the others waiting. So a request gives up its place,
// and goes on without one, when it has taken several times as long as connections do at present. That
// also shortens the next waits, until the connection turns out to have been merely slow.
type openings struct {
	places chan struct{}

	mu    sync.Mutex
	usual time.Duration // the moving average of the time to a new connection
}

const (
	openingsAtOnce = 64
	// A place is kept for openingPatience times the usual time, and at least for shortestOpening.
	openingPatience = 4
	shortestOpening = 100 * time.Millisecond
	// firstUsualOpening is assumed until a connection was made.
	firstUsualOpening = 500 * time.Millisecond
	// connectedFor is how long after an answer a host is taken to have an idle connection.
	connectedFor = time.Second
)

func newOpenings() *openings {
	return &openings{places: make(chan struct{}, openingsAtOnce), usual: firstUsualOpening}
}

// enter waits for a place, as [hosts.enter] does for a slot. The request must use the returned
// context, which frees the place once there is a connection, and call leave when it has ended.
func (o *openings) enter(ctx context.Context, startBy time.Time) (_ context.Context, leave func(), _ error) {
	waiting, release := untilStart(ctx, startBy)
	defer release()
	select {
	case o.places <- struct{}{}:
	case <-waiting.Done():
		return nil, nil, notSent(waiting)
	}
	began, free := time.Now(), sync.OnceFunc(func() { <-o.places })
	timer := time.AfterFunc(o.patience(), func() {
		o.learn(0)
		free()
	})
	leave = func() {
		timer.Stop()
		free()
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if !info.Reused {
			o.learn(time.Since(began))
		}
		leave()
	}}), leave, nil
}

func (o *openings) patience() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return max(openingPatience*o.usual, shortestOpening)
}

func (o *openings) learn(took time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.usual += (took - o.usual) / 16
}
