package rabbitmq

import (
	"strings"

	"github.com/postrider/postrider/broker/internal/options"
)

// options are those of a configuration file and of a URL's query, by name.
func (c *Config) options() options.Set {
	return options.Set{
		"password_file":    options.Text(&c.PasswordFile),
		"sasl":             options.Text(&c.SASL),
		"name":             options.Text(&c.Name),
		"max_pending":      options.Number(&c.MaxPending),
		"max_message_size": options.Number(&c.MaxMessageSize),
		"connect_timeout":  options.Duration(&c.ConnectTimeout),
		"heartbeat":        options.Duration(&c.Heartbeat),
		"create_queue":     options.Bool(&c.CreateQueue),
		"queue_type":       options.Text(&c.QueueType),
	}
}

// Options returns the names of the options that Parse knows.
func Options() []string { return new(Config).options().Names() }

// Parse makes a Config from a URL, which may carry options in its query
// ("amqp://localhost?create_queue=true"), and from options by name. Those given
// in both are taken from options. All mistakes are reported at once.
func Parse(rawURL string, options map[string]string) (Config, error) {
	base, query, _ := strings.Cut(rawURL, "?")
	c := Config{URL: base}
	err := c.options().Read("rabbitmq broker", query, options)
	return c, err
}
