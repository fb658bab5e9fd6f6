package switchover

import (
	"context"
	"time"

	"github.com/postrider/postrider/relay"
)

// witness is a probe with the server that it has reached.
type witness struct {
	Server
	conn Probe // nil once it is closed
}

func (w *witness) close() {
	if w.conn != nil {
		w.conn.Close()
		w.conn = nil
	}
}

// answers reports whether the connection still leads to its server. A pooler may have moved it.
func (w *witness) answers(ctx context.Context) bool {
	return w.conn != nil && ask(ctx, w.conn.Identify).ID == w.ID
}

// ask returns the zero Server if there is no answer.
func ask(ctx context.Context, identify func(context.Context) (Server, error)) Server {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	server, err := identify(ctx)
	if err != nil {
		return Server{}
	}
	return server
}

// formerServer watches the outbox of a server that was left.
type formerServer struct {
	witness
	told    relay.Switchover
	changed time.Time
}

func newFormerServer(from witness, to Server) formerServer {
	told := relay.Switchover{From: from.Name, To: to.Name}
	if from.Name == to.Name {
		told.From, told.To = from.Name+" ("+from.ID+")", to.Name+" ("+to.ID+")"
	}
	return formerServer{witness: from, told: told, changed: time.Now()}
}

// announce describes the move, with the first count.
func (f *formerServer) announce(ctx context.Context, pending string) relay.Switchover {
	if pending == "" {
		f.close()
	} else {
		f.told.Left = f.count(ctx, pending)
	}
	news := f.told
	news.Moved = true
	return news
}

// recount returns news if the count has changed. The end of the old server is none.
func (f *formerServer) recount(ctx context.Context, pending string) relay.Switchover {
	if n := f.count(ctx, pending); n >= 0 && n != f.told.Left {
		f.told.Left, f.changed = n, time.Now()
		return f.told
	}
	if time.Since(f.changed) > watchFor {
		f.close()
	}
	return relay.Switchover{}
}

// count returns -1 if the server gives no count.
func (f *formerServer) count(ctx context.Context, pending string) int64 {
	if !f.answers(ctx) {
		f.close()
		return -1
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	n, err := f.conn.Count(ctx, pending)
	if err != nil {
		return -1
	}
	return n
}
