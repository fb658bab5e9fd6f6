package admin

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// Relay is what the handler asks. *relay.Relay is one.
type Relay interface {
	// Status describes the relay and its outboxes.
	Status(ctx context.Context) relay.Status
	// Brokers says which brokers have answered. It asks nobody.
	Brokers() []relay.BrokerStatus
	// Alive returns an error if a loop of the relay does not turn.
	Alive(ctx context.Context) error
}

// Server is the [http.Handler] of a relay. It is safe for concurrent use.
type Server struct {
	relay     Relay
	cfg       Config
	mux       *http.ServeMux
	health    *health
	inventory atomic.Pointer[inventory]
	guard     guard
	monitor   *monitor
	actions   actions
	checkups  shared[[]Checkup]
}

// Handler returns the handler for a relay. It connects to nothing and starts nothing
// in the background.
func Handler(r Relay, cfg Config) *Server {
	cfg = cfg.withDefaults()
	metrics := metricsHandler(cfg, newCollector(r, cfg))
	s := &Server{
		relay: r, cfg: cfg, mux: http.NewServeMux(), health: newHealth(r, cfg),
		guard: guard{&cfg}, actions: actions{&cfg, make(chan func(context.Context))}, checkups: newShared[[]Checkup](),
	}
	s.monitor = &monitor{relay: r, cfg: &cfg, health: s.health, inventory: &s.inventory, latest: newShared[overview]()}
	s.monitor.rates.started = time.Now()
	s.inventory.Store(&inventory{})
	s.Reload(cfg.Outboxes, cfg.BrokerURLs)
	get := "GET " + cfg.BasePath
	s.mux.HandleFunc(get+"/healthz", s.health.healthz)
	s.mux.HandleFunc(get+"/readyz", s.health.readyz)
	s.mux.HandleFunc(get+"/progressz", s.health.progressz)
	s.mux.Handle(get+"/metrics", s.guard.protect(metrics))
	s.mux.HandleFunc(get+"/{$}", servePage)
	s.mux.HandleFunc(get+"/page/{file}", servePage)
	for route, answer := range s.routes() {
		s.mux.Handle(strings.Replace(route, " ", " "+cfg.BasePath, 1), s.serveAPI(answer))
	}
	return s
}

// ServiceHandler returns the handler for a process that runs no relay. It serves /healthz, /readyz,
// which fails while ready does, and cfg.Collectors at /metrics, which needs the same token as a relay's.
func ServiceHandler(ready func() error, cfg Config) http.Handler {
	cfg = cfg.withDefaults()
	mux, get := http.NewServeMux(), "GET "+cfg.BasePath
	mux.HandleFunc(get+"/healthz", func(w http.ResponseWriter, _ *http.Request) { answer(w, nil) })
	mux.HandleFunc(get+"/readyz", func(w http.ResponseWriter, _ *http.Request) { answer(w, ready()) })
	mux.Handle(get+"/metrics", guard{&cfg}.protect(metricsHandler(cfg)))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		secure(w.Header())
		mux.ServeHTTP(w, r)
	})
}

func metricsHandler(cfg Config, own ...prometheus.Collector) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(own...)
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(cfg.Collectors...)
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelWarn),
		MaxRequestsInFlight: 2, // each may ask the databases
		Timeout:             statusTimeout + 5*time.Second,
	})
}

// ServeHTTP implements [http.Handler].
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	secure(w.Header())
	// Another site may link here. In images or frames it could keep the relay counting.
	if isForeign(r) && r.Header.Get("Sec-Fetch-Dest") != "document" {
		http.Error(w, "request from another origin", http.StatusForbidden)
		return
	}
	s.mux.ServeHTTP(w, r)
}

// Run does the page's work that outlives a request: it takes a sample for the charts
// each minute, and works off the operations that were confirmed. When ctx is done it
// aborts them, each with an exact account, and returns. Without Run the charts cover
// only the time in which the page was open, and no operation starts.
//
// Each relay thus counts the events once a minute, even if nobody has the page open. The audit log says
// that a shutdown has aborted an operation. Continued from the Activity view, the operation keeps its
// earlier rate, unless the operator enters another.
func (s *Server) Run(ctx context.Context) {
	var working sync.WaitGroup
	defer working.Wait()
	jobs, shutDown := context.WithCancelCause(context.WithoutCancel(ctx))
	defer shutDown(operate.ErrShutdown)
	tick := time.NewTicker(coarseStep)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-s.actions.jobs:
			working.Go(func() { job(jobs) })
		case <-tick.C:
			working.Go(func() { s.monitor.sample(ctx) })
		}
	}
}
