package local

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/contract/failurepolicy"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/wire"
)

// BrokerName is the name by which routes send to the handlers.
const BrokerName = "local"

// CompleteRoutes gives a handler's defaults to each route and branch that sends to the handlers.
// Unless there is a broker "default", so do those that name no broker. maxAttempts is for the
// routes that set none: 0 is the default schedule, and a negative number is no limit.
func CompleteRoutes(cfg *spec.Config, maxAttempts int) error {
	unnamed := "default"
	if cfg.Brokers[unnamed] == nil {
		unnamed = BrokerName
	}
	var errs []error
	complete := func(r *spec.Route, around spec.Route) {
		sends := !r.Drop && len(r.Branches) == 0
		if sends && cmp.Or(r.Broker, around.Broker, unnamed) == BrokerName {
			errs = append(errs, completeRoute(r, around, maxAttempts))
		}
	}
	cfg.Routes = slices.Clone(cfg.Routes) // they are the application's
	for i := range cfg.Routes {
		r := &cfg.Routes[i]
		complete(r, spec.Route{})
		r.Branches = slices.Clone(r.Branches)
		takers := 0
		for j := range r.Branches {
			b := &r.Branches[j]
			complete(&b.Route, *r)
			if b.Broker == BrokerName && !b.Retired {
				takers++
			}
		}
		if takers > 1 {
			return errors.New("several branches of a route lead to the handlers, whose inbox would skip each second copy (hint: keep one)")
		}
	}
	if len(errs) == 0 {
		return fmt.Errorf("no route leads to the handlers (hint: list their topics in Config.LocalTopics, or give a route the broker %q)", BrokerName)
	}
	return errors.Join(errs...)
}

// completeRoute takes the enclosing route of a branch as around.
func completeRoute(r *spec.Route, around spec.Route, maxAttempts int) error {
	switch format := cmp.Or(r.Format, around.Format); format {
	case "", wire.CloudEvents, wire.Structured:
	default:
		return fmt.Errorf("a route to the handlers has the format %q: want cloudevents or structured", format)
	}
	r.Broker = BrokerName
	p := failurepolicy.Decide(failurepolicy.Handler, failurepolicy.Settings{
		MaxAttempts: failurepolicy.Attempts(cmp.Or(r.MaxAttempts, around.MaxAttempts, maxAttempts)),
		MaxCrashes:  cmp.Or(r.MaxCrashes, around.MaxCrashes),
		Waits:       failurepolicy.Waits(cmp.Or(r.Retry, around.Retry)),
		OnFailure:   cmp.Or(r.OnFailure, around.OnFailure),
	})
	r.MaxAttempts, r.MaxCrashes, r.Retry, r.OnFailure = p.MaxAttempts, p.MaxCrashes, spec.Retry(p.Waits), p.OnFailure
	return nil
}
