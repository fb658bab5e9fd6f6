package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/relay"
)

// sourcePlugin makes the client that reads a kind of broker. It does not connect.
type sourcePlugin func(c config.Consumer, options *sourceOptions) (consumer.Client, error)

// NewSource makes the client that reads a consumer's broker.
func NewSource(c config.Consumer) (consumer.Client, error) {
	kind, all, err := kindAndOptions(sourcesByScheme(), c.From.Broker())
	if err != nil {
		return nil, err
	}
	options := &sourceOptions{rest: all}
	if options.start, err = c.StartTime(time.Now()); err != nil {
		return nil, fmt.Errorf("start: %w", err)
	}
	client, err := kind.source(c, options)
	if err = cmp.Or(options.err, err); err != nil {
		slices.Sort(options.known)
		return nil, relay.Hint(err, "besides the broker's options for connecting, this source takes "+strings.Join(slices.Compact(options.known), ", "))
	}
	if _, ok := client.(sourcelog.Source); !ok && !options.start.IsZero() {
		return nil, errors.New("a queue is always read from its beginning (remove the setting start)")
	}
	return client, nil
}

// IsKeyless reports whether the messages of a consumer's broker have no key of the broker's own.
func IsKeyless(c config.Consumer) bool {
	text, _ := c.From.Broker().Connect() // NewSource reports the error
	kind, err := lookUp(sourcesByScheme(), text)
	return err == nil && kind.keyless
}

// sourceOptions hands out the options that say what to read. The rest say how to connect, and
// are those of the broker.
type sourceOptions struct {
	rest  map[string]string
	known []string // the names that the source has asked for
	err   error
	start time.Time
}

func (o *sourceOptions) text(name string) string {
	o.known = append(o.known, name)
	defer delete(o.rest, name)
	return o.rest[name]
}

func (o *sourceOptions) required(name string) string {
	value := o.text(name)
	if value == "" {
		o.err = errors.Join(o.err, fmt.Errorf("option %q is missing (add ?%[1]s=NAME to the URL)", name))
	}
	return value
}

// duration returns 0 for an option that is not set.
func (o *sourceOptions) duration(name string) time.Duration {
	text := o.text(name)
	if text == "" {
		return 0
	}
	d, err := input.Duration(text)
	if err != nil {
		o.err = errors.Join(o.err, fmt.Errorf("option %q: %w", name, err))
	}
	return d
}

// number returns 0 for an option that is not set.
func (o *sourceOptions) number(name string) int {
	n, err := input.Int(cmp.Or(o.text(name), "0"))
	if err != nil {
		o.err = errors.Join(o.err, fmt.Errorf("option %q: must be a whole number", name))
	}
	return n
}

func (o *sourceOptions) enabled(name string) bool {
	on, err := input.Bool(cmp.Or(o.text(name), "false"))
	if err != nil {
		o.err = errors.Join(o.err, fmt.Errorf("option %q: must be true or false", name))
	}
	return on
}

// names returns a required list, whose option may also be spelled in the plural.
func (o *sourceOptions) names(name string) []string {
	o.rest[name] = strings.Trim(o.text(name)+","+o.text(name+"s"), ",")
	return splitList(o.required(name))
}

func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

// checkConnection takes the result of a broker's constructor, which validates the settings of
// a connection. A source that connects later would retry such a mistake for ever.
func checkConnection(b relay.Broker, err error) error {
	if err != nil {
		return err
	}
	return b.Close(context.Background())
}
