package routing

import (
	"errors"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/spec"
	"github.com/postrider/postrider/wire"
)

// Route is a Route made ready: matched by topic, addressed by its template,
// encoded by its format.
type Route struct {
	spec.Route
	Given   spec.Route // as configured, which differs in a route that sends nothing
	Address *wire.Template
	Encoder *wire.Encoder
	Adapter driver.Broker
	Escaper wire.Escaper

	Fork            // its branches (branch_route.go)
	Rule branchRule // if it is a branch
	Age  int        // how many configurations ago it was replaced (outgoing.go)
}

func CompileRoute(r spec.Route, broker driver.Broker) (*Route, error) {
	if r.Topic == "" {
		return nil, errors.New("topic: empty pattern")
	}
	given := r
	if !Sends(r) {
		r, broker = asSink(r)
	}
	if r.Destination == "" {
		r.Destination = wire.DefaultDestination(r.Format)
	}
	if Sends(given) {
		given = r
	}
	encoder, err := wire.New(r.Format, r.Source)
	if err != nil {
		return nil, err
	}
	address, err := wire.ParseTemplate(r.Destination)
	if err != nil {
		return nil, err
	}
	escaper, _ := broker.(driver.Addresser)
	return &Route{Route: r, Given: given, Address: address, Encoder: encoder, Adapter: broker, Escaper: escaper}, nil
}

// Writable returns the zero time, which messages leave out, for a time that RFC 3339 cannot express.
func Writable(t time.Time) time.Time {
	if year := t.UTC().Year(); year < 1 || year > 9999 {
		return time.Time{}
	}
	return t
}

// Settings returns a copy of a route as it was configured, without its branches.
func (r *Route) Settings() spec.Route {
	s := r.Given
	s.Headers, s.Formerly, s.Branches = maps.Clone(s.Headers), slices.Clone(s.Formerly), nil
	return s
}

func IdentityOf(r *driver.Row) string {
	if r.Identity != "" {
		return r.Identity
	}
	return r.EventID.String()
}

// DedupID returns [Event].DedupID. branch is the name under which a copy is stored, which a
// rename does not change.
func DedupID(r *driver.Row, identity, branch string) string {
	if branch != "" {
		identity += wire.BranchMark + branch
	}
	if r.Generation == 0 {
		return identity
	}
	return identity + "#" + strconv.Itoa(r.Generation)
}

// RetryWait is how long a key waits after its n-th rejection. Jitter makes no wait shorter than
// First, and none longer than Longest.
func RetryWait(r spec.Retry, n int) time.Duration {
	r = retryWithDefaults(r)
	grown := float64(r.First) * math.Pow(r.Factor, float64(max(n-1, 0)))
	d := time.Duration(min(grown, float64(max(r.Longest-r.Longest/10, r.First))))
	return min(d+backoff.JitterUp(d), r.Longest)
}

// RetryDelay is the wait by the default schedule: 1, 2, 4 … s, and at last 54 to 60 s.
func RetryDelay(n int) time.Duration { return RetryWait(spec.Retry{}, n) }

func ConcurrencyOf(b driver.Broker) int {
	if q, ok := b.(driver.Queuer); ok {
		return q.Concurrency()
	}
	return 0
}

// DeadLetters is the route's policy for an event that has failed for good.
func (r *Route) DeadLetters(key string) bool {
	if r.OnFailure == "" {
		return key == ""
	}
	return r.OnFailure == spec.OnFailureDeadLetter
}

// Equal compares branches by their addresses.
func (r *Route) Equal(o *Route) bool {
	if r.Given.Serializer != nil && !Identical(r.Given.Serializer, o.Given.Serializer) { // DeepEqual must not read its state
		return false
	}
	return r.Database == o.Database && r.Age == o.Age && Identical(r.Adapter, o.Adapter) && reflect.DeepEqual(r.Settings(), o.Settings()) &&
		reflect.DeepEqual(r.Rule, o.Rule) && slices.Equal(r.BranchRoutes, o.BranchRoutes) && maps.Equal(r.Takers, o.Takers)
}

// Identical is == without its panic. An adapter that cannot be compared counts as changed.
func Identical(a, b any) bool { return reflect.ValueOf(a).Comparable() && a == b }

// WithSchema returns headers that name the schema. A writer's own word on it goes, in
// any spelling, or one tenant could pass for another.
func WithSchema(headers map[string]string, schema string) map[string]string {
	out := make(map[string]string, len(headers)+1)
	for name, value := range headers {
		if !strings.EqualFold(name, wire.HeaderSchema) {
			out[name] = value
		}
	}
	out[wire.HeaderSchema] = schema
	return out
}
