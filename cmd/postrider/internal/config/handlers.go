package config

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
)

// ConsumerBranch is one of several handlers of a consumer.
type ConsumerBranch struct {
	Condition
	Handler
	Disposal
}

// newBranch leaves the endpoint and the destination to [Consumer.Handlers], because a flag can
// still change the consumer's, and because they belong together.
func (c *Consumer) newBranch() any {
	return ConsumerBranch{Handler: Handler{MaxAttempts: c.MaxAttempts, OnFailure: c.OnFailure, Retry: c.Retry, attemptsSet: c.attemptsSet}}
}

// Handlers returns the branches with all that they inherit. A consumer without branches has one
// handler, whose name is empty.
func (c Consumer) Handlers() []ConsumerBranch {
	if len(c.Branches) == 0 {
		return []ConsumerBranch{{Handler: c.Handler, Disposal: c.Disposal}}
	}
	all := slices.Clone(c.Branches)
	for i := range all {
		b := &all[i]
		if b.To.IsSet() { // the consumer's secrets are not for another server
			continue
		}
		options := map[string]any{}
		maps.Copy(options, c.To.Options)
		maps.Copy(options, b.To.Options)
		b.To = Endpoint{URL: c.To.URL, URLFile: c.To.URLFile, TLS: cmp.Or(b.To.TLS, c.To.TLS), Options: options}
		b.Destination = cmp.Or(b.Destination, c.Destination)
	}
	return all
}

// Endpoints yields the source and the destinations as the file has them, each with its path.
func (c *Consumer) Endpoints() iter.Seq2[string, *Endpoint] {
	return func(yield func(string, *Endpoint) bool) {
		more := yield("from", &c.From) && yield("to", &c.To)
		for i := 0; more && i < len(c.Branches); i++ {
			more = yield(index("branches", i)+".to", &c.Branches[i].To)
		}
	}
}

// HasDestinations reports whether each handler has a URL, or drops its events.
func (c Consumer) HasDestinations() bool {
	return !slices.ContainsFunc(c.Handlers(), func(h ConsumerBranch) bool { return !h.Drop && !h.To.IsSet() })
}

// Blocks reports whether a failed event stops its key at any handler.
func (c Consumer) Blocks() bool {
	return slices.ContainsFunc(c.Handlers(), func(h ConsumerBranch) bool { return h.OnFailure == "block" })
}

// CallsFunction reports whether the destination is a SQL function.
func (h Handler) CallsFunction() bool { return strings.HasPrefix(h.To.Broker().scheme(), "sql+") }

// checkHandlers also fills in their waits.
func (c *Consumer) checkHandlers(known Known, path string, problems *Problems) {
	c.Handler.check(known, path, problems)
	for i := range c.Branches {
		c.Branches[i].Handler.check(known, index(path+".branches", i), problems)
	}
	brokers, route, _ := c.relayed("") // a command that selects the consumer reports the error
	route.checkBranches(path, problems)
	route.checkInboxes(brokers, path, problems)
}

func (h *Handler) check(known Known, path string, problems *Problems) {
	if h.To.IsSet() {
		h.To.Broker().check(known.Brokers, path+".to", problems)
		h.To.Broker().checkPlainWebhook(path+".to", problems)
	}
	if strings.ContainsAny(h.Destination, "{}") || strings.Contains(h.Destination, "://") {
		problems.add(path+".destination", "must be a fixed name, not a template or a URL")
	}
	if h.MaxAttempts < 0 {
		problems.add(path+".max_attempts", "negative number")
	}
	h.completeRetries()
	h.Retry.check(path+".retry", problems)
}

// relayed returns the brokers and the route of the consumer's relay. A branch has a broker of its
// own name.
func (c Consumer) relayed(secret string) (brokers []Broker, route Route, err error) {
	route = defaults[Route]()
	route.OnFailure, route.Retry, route.Disposal = c.Policy().OnFailure, c.Retry, c.Disposal
	for _, h := range c.Handlers() {
		s := defaults[Sending]()
		s.Destination, s.OnFailure, s.MaxAttempts, s.Retry = h.Destination, h.Policy().OnFailure, h.MaxAttempts, h.Retry
		if !h.Drop {
			to, toErr := h.broker(c.Name, secret)
			if toErr != nil && h.Name != "" {
				toErr = fmt.Errorf("branch %q: %w", h.Name, toErr)
			}
			to.Name = cmp.Or(h.Name, to.Name)
			brokers, s.Broker, err = append(brokers, to), to.Name, cmp.Or(err, toErr)
			if to.ignoresDestinations() { // with a single destination, the relay waits out an outage without holding each row
				s.Destination = "{topic}"
			}
		}
		if len(c.Branches) == 0 {
			route.Sending = s
		} else {
			route.Branches = append(route.Branches, Branch{h.Condition, s, h.Disposal})
		}
	}
	route.complete()
	return brokers, route, err
}

// broker returns the broker that gets a consumer's events, with the defaults that suit a handler.
// Unless the handler sets allow_private, consume calls only localhost and public addresses.
func (h Handler) broker(consumer, secret string) (Broker, error) {
	b := h.To.Broker()
	given, err := b.AllOptions()
	if err != nil {
		return b, fmt.Errorf("to: %w", err)
	}
	if given["secret_url"] != "" {
		return b, errors.New("to: secret_url is for a relay's webhooks to customers; give a handler secret or secret_file")
	}
	options := map[string]any{}
	switch scheme := b.scheme(); {
	case isWebhook(scheme):
		options["allow_private"], options["suspect_unanswered"] = "127.0.0.0/8,::1", "true"
		if h.OnFailure == "" { // a size limit is no verdict on the event, so no later one may pass it
			options["block_too_large"] = "true"
		}
		if secret != "" && given["secret"]+given["secret_file"]+given["secret_dir"] == "" {
			options["secret"] = secret
		}
	case strings.HasPrefix(scheme, "sql+"): // under a shared name, two consumers would skip each other's events
		options["consumer"] = consumer
	}
	for name := range given {
		delete(options, name)
	}
	maps.Copy(options, b.Options)
	if isWebhook(b.scheme()) {
		options["reject_statuses"] = strings.TrimSuffix("500,"+given["reject_statuses"], ",")
	}
	b.Options = options
	return b, nil
}

func (b Broker) ignoresDestinations() bool {
	text, _ := b.Connect()
	return strings.HasPrefix(b.scheme(), "sql+") || isWebhook(b.scheme()) && !strings.Contains(text, "destination")
}
