package kafka

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/text/input"
)

// address is a parsed URL.
type address struct {
	servers        []string
	user, password string
}

var urlForm = endpoint.Form{Ports: map[string]string{"kafka": "9092"}}

var errURL = errors.New("url: not of the form kafka://[user:password@]host[:port][,host…]")

// parseURL never repeats the URL in an error: it may hold a password.
func parseURL(raw string) (address, error) {
	u, ok := urlForm.Parse(raw)
	if !ok {
		return address{}, errURL
	}
	password, _ := u.User.Password()
	return address{servers: u.Hosts, user: u.User.Username(), password: password}, nil
}

// address reads the URL, from its file if there is one.
func (c *Config) address() (address, error) { return endpoint.LoadURL(c.URL, c.URLFile, parseURL) }

// logins are the mechanisms by name. Each asks for what it needs at every login, so
// that a rotated secret is used by the next connection.
var logins = map[string]func(*Config) sasl.Mechanism{
	"PLAIN": func(c *Config) sasl.Mechanism {
		return plain.Plain(func(context.Context) (plain.Auth, error) {
			a, err := c.address()
			return plain.Auth{User: a.user, Pass: a.password}, err
		})
	},
	"SCRAM-SHA-256": func(c *Config) sasl.Mechanism { return scram.Sha256(c.scram) },
	"SCRAM-SHA-512": func(c *Config) sasl.Mechanism { return scram.Sha512(c.scram) },
	oauthBearer:     func(c *Config) sasl.Mechanism { return oauth.Oauth(c.oauth) },
	"AWS_MSK_IAM":   func(c *Config) sasl.Mechanism { return aws.ManagedStreamingIAM(c.aws) },
}

func (c *Config) scram(context.Context) (scram.Auth, error) {
	a, err := c.address()
	return scram.Auth{User: a.user, Pass: a.password}, err
}

// login returns how to log in, or nil.
func (c *Config) login(a address) sasl.Mechanism {
	switch {
	case c.Login != nil:
		return c.Login
	case c.SASL != "":
		return logins[strings.ToUpper(c.SASL)](c)
	case a.user != "":
		return logins["PLAIN"](c)
	}
	return nil
}

func (t TLS) files() endpoint.TLS {
	return endpoint.TLS{CAFile: t.CAFile, CertFile: t.CertFile, KeyFile: t.KeyFile}
}

func (c *Config) secure() bool { return c.TLS != TLS{} }

func (c *Config) handshake(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	cfg, err := c.TLS.files().Config(host)
	if err != nil {
		return nil, err
	}
	safe := tls.Client(conn, cfg)
	return safe, safe.HandshakeContext(ctx)
}

const oauthBearer = "OAUTHBEARER"

// The syntax of SASL extensions, from RFC 7628, section 3.1.
var (
	extensionName  = regexp.MustCompile(`^[A-Za-z]+$`)
	extensionValue = regexp.MustCompile(`^[\x20-\x7e\t\r\n]+$`)
)

// oauth returns the token and the extensions for one login.
func (c *Config) oauth(ctx context.Context) (oauth.Auth, error) {
	token, err := c.token(ctx)
	if err == nil && token == "" {
		err = errors.New("the token for OAUTHBEARER is empty")
	}
	if err != nil {
		return oauth.Auth{}, &noCredentials{err}
	}
	return oauth.Auth{Token: token, Extensions: c.Extensions}, nil
}

func (c *Config) token(ctx context.Context) (string, error) {
	if c.Token == nil {
		return input.ReadSecret(c.TokenFile)
	}
	ctx, cancel := context.WithTimeout(ctx, c.ConnectTimeout) // the client's context has no deadline
	defer cancel()
	return c.Token(ctx)
}

// setExtensions reads the option sasl_extensions. Commas separate the extensions.
func (c *Config) setExtensions(text string) error {
	c.Extensions = map[string]string{}
	if strings.TrimSpace(text) == "" {
		return nil
	}
	for extension := range strings.SplitSeq(text, ",") {
		name, value, ok := strings.Cut(strings.TrimSpace(extension), "=")
		if !ok {
			return errors.New("not of the form name=value,name=value")
		}
		if _, twice := c.Extensions[name]; twice {
			return fmt.Errorf("%q is given twice", name)
		}
		c.Extensions[name] = value
	}
	return nil
}

func (c *Config) validateOAuth(problems *options.Problems) {
	bearer := strings.EqualFold(c.SASL, oauthBearer)
	switch {
	case c.TokenFile != "" && c.Token != nil:
		problems.Addf("token_file and Token: set only one of them")
	case bearer && c.TokenFile == "" && c.Token == nil:
		problems.Addf("token_file: missing; sasl OAUTHBEARER needs a token")
	case !bearer && c.TokenFile != "":
		problems.Addf("token_file: needs sasl OAUTHBEARER")
	case !bearer && c.Token != nil:
		problems.Addf("the function Token needs sasl OAUTHBEARER")
	}
	if !bearer && len(c.Extensions) > 0 {
		problems.Addf("sasl_extensions: need sasl OAUTHBEARER")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Extensions)) {
		switch {
		case !extensionName.MatchString(name) || name == "auth":
			problems.Addf(`sasl_extensions: name %q: must consist of letters, and must not be "auth"`, name)
		case !extensionValue.MatchString(c.Extensions[name]):
			problems.Addf("sasl_extensions: the value of %s is empty or is not printable ASCII", name)
		}
	}
}

// AWSCredentials sign the login of AWS_MSK_IAM.
type AWSCredentials struct {
	AccessKeyID, SecretAccessKey string
	// SessionToken is empty for long-term credentials.
	SessionToken string
}

// aws returns the credentials for one login.
func (c *Config) aws(ctx context.Context) (aws.Auth, error) {
	a, err := c.address()
	if err != nil || a.user != "" {
		return aws.Auth{AccessKey: a.user, SecretKey: a.password}, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.ConnectTimeout) // the client's context has no deadline
	defer cancel()
	var auth aws.Auth
	if c.AWSCredentials == nil {
		auth, err = awsKeys(ctx)
	} else {
		var keys AWSCredentials
		keys, err = c.AWSCredentials(ctx)
		auth = aws.Auth{AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken}
	}
	if err != nil {
		return aws.Auth{}, &noCredentials{err}
	}
	return auth, nil
}

// awsKeys finds the keys for AWS_MSK_IAM where AWS puts them for a program: in the
// environment, or at the address that the environment names (ECS tasks, EKS pod
// identities). The latter are short-lived, and asked for at each login. Other ways,
// such as assuming a role, need AWS's own library: see [Config.AWSCredentials].
func awsKeys(ctx context.Context) (aws.Auth, error) {
	if key := os.Getenv("AWS_ACCESS_KEY_ID"); key != "" {
		return aws.Auth{AccessKey: key, SecretKey: os.Getenv("AWS_SECRET_ACCESS_KEY"), SessionToken: os.Getenv("AWS_SESSION_TOKEN")}, nil
	}
	where := os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")
	if path := os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"); path != "" {
		where = "http://169.254.170.2" + path
	}
	if where == "" {
		return aws.Auth{}, errors.New("aws: no keys in the URL, and none of AWS_ACCESS_KEY_ID, AWS_CONTAINER_CREDENTIALS_FULL_URI and AWS_CONTAINER_CREDENTIALS_RELATIVE_URI is set")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, where, nil)
	if err != nil {
		return aws.Auth{}, errors.New("aws: the address of the keys is malformed")
	}
	token := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN")
	if file := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
		if token, err = input.ReadSecret(file); err != nil {
			return aws.Auth{}, fmt.Errorf("aws: %w", err)
		}
	}
	if token != "" {
		req.Header.Set("Authorization", token)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return aws.Auth{}, fmt.Errorf("aws: ask for keys: %w", err)
	}
	defer resp.Body.Close() //nolint:errcheck // nothing was written
	var keys struct{ AccessKeyID, SecretAccessKey, Token string }
	if resp.StatusCode != http.StatusOK {
		return aws.Auth{}, fmt.Errorf("aws: ask for keys: %s", resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&keys); err != nil || keys.AccessKeyID == "" {
		return aws.Auth{}, errors.New("aws: ask for keys: an answer without any")
	}
	return aws.Auth{AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.Token}, nil
}
