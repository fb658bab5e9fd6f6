package nats

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Config says what to receive. Stream, Consumer and one of URL, JetStream and Connect are
// required. The zero value of each other field is its default.
type Config struct {
	// URL is nats://[user:password@ or token@]host[:port], or tls://… to require TLS. Separate
	// several URLs with commas. The client opens a connection of its own and closes it in
	// Close. For any other login or TLS setting, use JetStream.
	URL string
	// JetStream is made of the application's own connection, which outlives the client.
	// Let it reconnect for ever: nats.MaxReconnects(-1).
	JetStream jetstream.JetStream
	// Connect opens a connection that reconnects for ever, and that the client closes in Close.
	// Receive calls it until it succeeds, so the server need not be up at the start.
	Connect func() (jetstream.JetStream, error)
	// Stream is the stream's name.
	Stream string
	// Consumer is the durable consumer's name. It is created whenever it is missing. An existing
	// one is altered only with Update.
	Consumer string
	// Subjects are those that a new consumer takes. Default: all of the stream.
	Subjects []string
	// Start is the time from which a new consumer reads. Default: the stream's oldest message.
	Start time.Time
	// AckWait is after what time the server gives a new consumer's message to somebody
	// else: how long events stand still after a kill. Default 10s.
	AckWait time.Duration
	// MaxAckPending is how many unacknowledged messages a new consumer may have, if the server
	// pins one client and has no lower limit. Default: the server's, which is 1,000.
	MaxAckPending int
	// Shared lets all processes of a consumer receive at once. The order of keys is not
	// kept then. Default false.
	Shared bool
	// Update applies Subjects and AckWait to a consumer that exists, if they are set. It also
	// removes the subjects that an earlier client with Update has set. Default false.
	Update bool
}

func (c Config) withDefaults() Config {
	c.AckWait = cmp.Or(c.AckWait, 10*time.Second)
	return c
}

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("nats consumer: "+format, args...)) }
	switch {
	case c.Connect != nil:
		if c.JetStream != nil || c.URL != "" {
			bad("connect, url and jetstream: set only one of them")
		}
	case c.JetStream == nil && c.URL == "":
		bad("jetstream: none given (hint: set URL or JetStream)")
	case c.JetStream != nil && c.URL != "":
		bad("url and jetstream: set only one of them")
	case c.JetStream == nil:
		if !validURLs(c.URL) {
			bad("url: not of the form nats://[user:password@]host[:port] (hint: percent-encode special characters in a password)")
		}
	case c.JetStream.Conn().Opts.AllowReconnect && c.JetStream.Conn().Opts.MaxReconnect >= 0:
		bad("connection: it gives up after %d tries to reconnect (hint: make it with nats.MaxReconnects(-1))", c.JetStream.Conn().Opts.MaxReconnect)
	}
	for field, name := range map[string]string{"stream": c.Stream, "consumer": c.Consumer} {
		if name == "" || strings.ContainsAny(name, " \t\r\n.*>/\\") {
			bad("%s %q: not a name", field, name)
		}
	}
	if c.AckWait < 0 {
		bad("ack_wait: negative")
	}
	if c.MaxAckPending < 0 {
		bad("max_ack_pending: negative")
	}
	return errors.Join(errs...)
}

// group is the priority group in which the server pins one client.
const group = "postrider"

// wanted is the consumer to make where there is none.
func (c Config) wanted(pinned bool) jetstream.ConsumerConfig {
	w := jetstream.ConsumerConfig{
		Durable: c.Consumer, AckPolicy: jetstream.AckExplicitPolicy, AckWait: c.AckWait, MaxDeliver: -1,
	}
	if len(c.Subjects) == 1 {
		w.FilterSubject = c.Subjects[0] // servers before 2.10 know no list
	} else {
		w.FilterSubjects = c.Subjects
	}
	if !c.Start.IsZero() {
		w.DeliverPolicy, w.OptStartTime = jetstream.DeliverByStartTimePolicy, &c.Start
	}
	if c.Update && len(c.Subjects) > 0 {
		w.Description = ownSubjects
	}
	if pinned {
		w.PriorityPolicy, w.PriorityGroups, w.PinnedTTL = jetstream.PriorityPolicyPinned, []string{group}, c.AckWait
		w.MaxAckPending = c.MaxAckPending // without a pin, each takeover loads that many
	}
	return w
}

// ownSubjects describes a consumer whose subjects follow the configuration. The subjects that
// somebody else has given a consumer stay if the configuration has none.
const ownSubjects = "Postrider sets the subjects of this consumer."

// updated returns an existing consumer with the fields that c sets. c must not have its defaults.
func (c Config) updated(have jetstream.ConsumerConfig) jetstream.ConsumerConfig {
	if w := c.wanted(false); !slices.Equal(filters(w), filters(have)) && (len(c.Subjects) > 0 || have.Description == ownSubjects) {
		have.FilterSubject, have.FilterSubjects, have.Description = w.FilterSubject, w.FilterSubjects, cmp.Or(have.Description, ownSubjects)
	}
	if c.AckWait > 0 && c.AckWait != have.AckWait {
		if have.AckWait = c.AckWait; have.PinnedTTL > 0 {
			have.PinnedTTL = c.AckWait
		}
	}
	return have
}
