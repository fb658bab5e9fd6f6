package switchover

import (
	"context"
	"time"
)

// Lineage tells the members of one cluster from unrelated servers.
type Lineage struct {
	// Cluster is the same on all members, and can be the same on a clone. It is empty if it is unknown.
	Cluster string
	// Synchronous says that a commit needs a majority of the members.
	Synchronous bool
	// Written is the end of the server's log, and Replayed is where it stopped following another
	// server. Each is 0 if the server does not tell.
	Written, Replayed uint64

	asked time.Time
}

// shutdown is a server's word that it stops.
type shutdown struct {
	id string
	at time.Time
}

// LineageProbe is a [Probe] of a database that has clusters.
type LineageProbe interface {
	Lineage(ctx context.Context) (Lineage, error)
}

// NoteShutdown records that the server with this ID has said that it shuts down in good order.
func (t *Tracker) NoteShutdown(id string) { t.stopping.Store(&shutdown{id, time.Now()}) }

// traceLineage keeps the lineage of the described server current. Only a log's end changes.
func (t *Tracker) traceLineage(ctx context.Context, conn Probe, isNew bool) {
	p, ok := conn.(LineageProbe)
	if !ok || t.pool == nil {
		return
	}
	if !isNew && t.described.Lineage.Written == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	stopping := t.stopping.Load()
	lineage, err := p.Lineage(ctx)
	if err != nil {
		return
	}
	lineage.asked = time.Now()
	t.described.Lineage = lineage
	if stopping != nil && stopping.id == t.described.ID { // only a session was ended
		t.stopping.CompareAndSwap(stopping, nil)
	}
}

// handedOver reports whether a server has passed all its commits to its successor. A primary that shuts
// down in good order first sends its whole log to the standbys that follow it. The successor was one of
// them if it has replayed what the primary had written at a check just before.
func (t *Tracker) handedOver(from, to Server) bool {
	old, next := from.Lineage, to.Lineage
	if old.Cluster == "" || old.Cluster != next.Cluster {
		return false
	}
	stopping := t.stopping.Load()
	shutDown := stopping != nil && stopping.id == from.ID && stopping.at.Sub(old.asked) < 3*Interval
	return old.Synchronous || shutDown && next.Replayed >= old.Written
}
