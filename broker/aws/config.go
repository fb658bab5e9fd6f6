package aws

import (
	"errors"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/conn/endpoint"
)

// Config is how to reach an AWS service. The zero value is complete where the
// environment says the region. Credentials come from the SDK's default chain:
// environment, shared files, web identity, container, instance.
type Config struct {
	// Region is the AWS region of the destinations. Default: the URL's, else that of the
	// SDK's default chain.
	Region string
	// Account is the number of the account that owns the destinations. SNS needs it
	// unless every destination is an ARN. Default: the URL's, else that of the
	// credentials.
	Account string
	// Endpoint is the URL of the service, for emulators and private endpoints.
	// Default: the region's.
	Endpoint string
	// Profile is a profile of the shared configuration files. Default: AWS_PROFILE,
	// else "default".
	Profile string
	// FIFO adds the ending ".fifo" to SQS and SNS destinations that lack it.
	FIFO bool
	// Attributes are the headers that always get an SQS or SNS message attribute of their
	// own, as filter policies need. Other headers may have to share one.
	Attributes []string
	// MaxBytes is the size limit of a message and of a request, as AWS counts them. Lower it
	// for a queue or topic whose MaximumMessageSize is below AWS's default. Default: 10 MiB for
	// Kinesis, else 1 MiB.
	MaxBytes int
	// Requests is the maximum number of concurrent requests for one batch. Default 16.
	Requests int
	// ConnectTimeout is the time limit for connecting. Default 1s.
	ConnectTimeout time.Duration
	// RequestTimeout is the time limit for one request and its response. Default 2s.
	RequestTimeout time.Duration
	// CAFile is a PEM file of the authority that signed the endpoint's
	// certificate. It is read again after each refused login. Default: those of
	// the system, or AWS_CA_BUNDLE.
	CAFile string
	// PayloadOnly sends the payload to Kinesis or EventBridge without the envelope, and so
	// without the headers and the content type.
	PayloadOnly bool
	// Source is the source of all EventBridge events, which rules can match. Default "postrider".
	Source string
	// AcceptDrops also sends events to an SNS topic without a subscriber, and to an event bus without a rule.
	// Default false: they wait in the outbox.
	AcceptDrops bool
}

var accountNumber = regexp.MustCompile(`^[0-9]{12}$`)

// WithDefaults fills in what is not set, and says everything that is wrong.
func (c Config) WithDefaults(maxBytes int) (Config, error) {
	options.Default(&c.MaxBytes, maxBytes)
	options.Default(&c.Requests, 16)
	options.Default(&c.ConnectTimeout, time.Second)
	options.Default(&c.RequestTimeout, 2*time.Second)

	problems := options.Problems{Broker: "aws broker"}
	if c.Account != "" && !accountNumber.MatchString(c.Account) {
		problems.Addf("account: not a number of 12 digits")
	}
	if c.Endpoint != "" {
		u, err := url.Parse(c.Endpoint)
		if err != nil || u.Host == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
			problems.Addf("endpoint: not of the form https://host[:port]")
		} else if err := (endpoint.TLS{CAFile: c.CAFile}).RefusePlain(u.Scheme == "https", "tls", "https"); err != nil {
			problems.Addf("endpoint and %w", err)
		}
	}
	if strings.ContainsAny(c.Region, "/:@. ") {
		problems.Addf("region: not a name such as eu-west-1")
	}
	if c.MaxBytes < 0 || c.Requests < 0 || c.ConnectTimeout < 0 || c.RequestTimeout < 0 {
		problems.Addf("negative number or duration")
	}
	return c, problems.Err()
}

// options are those of a configuration file and of a URL's query, by name.
func (c *Config) options() options.Set {
	return options.Set{
		"accept_drops":    options.Bool(&c.AcceptDrops),
		"region":          options.Text(&c.Region),
		"account":         options.Text(&c.Account),
		"endpoint":        options.Text(&c.Endpoint),
		"profile":         options.Text(&c.Profile),
		"fifo":            options.Bool(&c.FIFO),
		"max_bytes":       options.Number(&c.MaxBytes),
		"requests":        options.Number(&c.Requests),
		"connect_timeout": options.Duration(&c.ConnectTimeout),
		"request_timeout": options.Duration(&c.RequestTimeout),
		"payload_only":    options.Bool(&c.PayloadOnly),
		"source":          options.Text(&c.Source),
		"attributes":      options.List(&c.Attributes),
	}
}

// Options returns the names of the options that Parse knows.
func Options() []string { return new(Config).options().Names() }

// Parse makes a Config from a URL, sqs://[REGION[/ACCOUNT]] or the same with
// sns, kinesis or eventbridge, which may carry options in its query
// ("sqs://eu-west-1?fifo=true"), and from options by name. Those given in both are taken
// from options. All mistakes are reported at once.
func Parse(rawURL string, options map[string]string) (Config, error) {
	base, query, _ := strings.Cut(rawURL, "?")
	_, place, ok := strings.Cut(base, "://")
	if !ok || strings.ContainsAny(place, "@:") {
		// Its text may hold a secret, in a place where none belongs.
		return Config{}, errors.New("aws broker: url: not of the form service://[region[/account]][?option=value…]; credentials come from the SDK's chain")
	}
	var c Config
	c.Region, c.Account, _ = strings.Cut(strings.TrimSuffix(place, "/"), "/")
	err := c.options().Read("aws broker", query, options)
	return c, err
}
