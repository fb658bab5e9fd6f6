package switchover

import "context"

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

// restartedAs reports whether another server is this one after a restart. A connection that
// outlasts its server leads through a pooler, which may as well have moved to a clone.
func (w *witness) restartedAs(ctx context.Context, next Server) bool {
	var reached string
	if w.conn != nil {
		reached = ask(ctx, w.conn.Identify).ID
	}
	return reached != w.ID && (w.Name == next.Name || reached == "" && w.Data != "" && w.Data == next.Data)
}

// sight is an outbox as one server has it.
type sight struct {
	pending  int64  // -1 if the server gives no count
	beat     string // empty if it is not known
	writable bool
}

// look closes a connection that no longer leads to its server. A pooler may have moved it.
func (w *witness) look(ctx context.Context, o Outbox) sight {
	if w.conn == nil {
		return sight{pending: -1}
	}
	server := ask(ctx, w.conn.Identify)
	if server.ID != w.ID {
		w.close()
		return sight{pending: -1}
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	n, err := w.conn.Count(ctx, o.Pending)
	if err != nil {
		return sight{pending: -1}
	}
	s := sight{pending: n, writable: server.Writable}
	if p, ok := w.conn.(SQLProbe); ok && o.Beat != "" {
		s.beat, _ = p.Value(ctx, o.Beat) // without it, all events count as left
	}
	return s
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
