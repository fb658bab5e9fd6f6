package webhook

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/internal/text/input"
)

// Config says what to accept. One of Secret, SecretFile and Unsigned is required; the
// zero value of each other field is its default.
type Config struct {
	// Secret verifies requests as Standard Webhooks says: whsec_ and 24 to 64 bytes in
	// base64. Several, separated by blanks or line ends, are all accepted, for the time
	// in which a sender changes from one to the next.
	Secret string
	// SecretFile holds the secrets instead. It is read again for each request.
	SecretFile string
	// Unsigned accepts every request. For receivers that only the relay can reach.
	Unsigned bool
	// Tolerance is how far a request's time may be from now, either way. An older request
	// is a replay. Default 5m.
	Tolerance time.Duration
	// Wait is how long a request may wait for its event to be applied. Less than what the
	// sender waits, which is relay.publish_timeout (5s): after an answer it knows more
	// than after none. Default 4s.
	Wait time.Duration
	// MaxBytes is the size of the largest payload. Default 8 MiB.
	MaxBytes int64
}

func (c Config) withDefaults() Config {
	c.Tolerance = cmp.Or(c.Tolerance, 5*time.Minute)
	c.Wait = cmp.Or(c.Wait, 4*time.Second)
	c.MaxBytes = cmp.Or(c.MaxBytes, 8<<20)
	return c
}

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("webhook consumer: "+format, args...))
	}
	given := 0
	for _, one := range []bool{c.Secret != "", c.SecretFile != "", c.Unsigned} {
		if one {
			given++
		}
	}
	if given != 1 {
		bad("secret, secret_file and unsigned: one of them, and only one")
	}
	if _, err := webhooksig.ParseSecrets(c.Secret); err != nil && c.Secret != "" {
		bad("secret: %w", err)
	}
	if c.Tolerance < 0 || c.Wait < 0 || c.MaxBytes < 0 {
		bad("negative number or duration")
	}
	return errors.Join(errs...)
}

// secrets are those of this moment.
func (c Config) secrets() ([][]byte, error) {
	text := c.Secret
	if c.SecretFile != "" {
		b, err := input.ReadFile(c.SecretFile)
		if err != nil {
			return nil, err
		}
		text = string(b)
	}
	return webhooksig.ParseSecrets(text)
}
