// Package awsauth gets AWS credentials from the SDK's default chain, and makes the IAM
// tokens that Amazon RDS and Aurora accept as passwords.
package awsauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/feature/rds/auth"
	"github.com/aws/smithy-go/logging"

	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/relay"
)

// Signer puts IAM tokens into database URLs. The zero value is ready for concurrent use.
type Signer struct{ chain Chain }

// Sign returns the URL for one new connection. If the URL asks for an IAM login, its
// password is a new token. A token is a signature made locally, so none is cached.
func (s *Signer) Sign(ctx context.Context, text string) (string, error) {
	u, err := ParseURL(text)
	if err != nil || !u.IAM() {
		return u.Unsigned, err
	}
	keys, configured, err := s.chain.Retrieve(ctx, u.scope)
	if err != nil {
		return "", fmt.Errorf("aws_iam: %w", err)
	}
	region := cmp.Or(u.scope.Region, configured)
	if region == "" {
		return "", relay.Hint(errors.New("aws_iam: the region is unknown: the host name, the environment and the profile name none"),
			"set aws_region for the database, or AWS_REGION")
	}
	user := u.login.User.Username()
	token, err := auth.BuildAuthToken(ctx, u.login.Host, region, user, credentials.StaticCredentialsProvider{Value: keys})
	if err != nil {
		return "", fmt.Errorf("aws_iam: make a token: %w", err)
	}
	u.login.User = url.UserPassword(user, token)
	return u.login.String(), nil
}

// timeout bounds a caller's wait for credentials, and each HTTP request for them. The SDK
// shares one request among all callers, so a request without a limit could block them all.
const timeout = 10 * time.Second

const credentialsHint = "give the process an AWS identity: an IAM role of the pod, task or instance, a profile, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"

// Scope says which AWS configuration to load.
type Scope struct {
	// Profile is a profile of the shared configuration files. Default: the SDK's.
	Profile string
	// Region is used for STS if neither the environment nor the profile names a region.
	Region string
}

// Chain is the SDK's default credential chain. Temporary credentials are cached until
// shortly before they expire. Long-term credentials are read again on each call, so that a
// rewritten credentials file needs no restart. The zero value is ready for concurrent use.
type Chain struct {
	mu     sync.Mutex
	scope  Scope
	loaded *aws.Config
}

// Retrieve returns credentials, and the configured region or "".
func (c *Chain) Retrieve(ctx context.Context, scope Scope) (aws.Credentials, string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cfg, err := c.load(ctx, scope)
	if err != nil {
		return aws.Credentials{}, "", relay.Hint(fmt.Errorf("load the AWS configuration: %w", err),
			"check aws_profile, the AWS_* environment variables and the shared AWS configuration files")
	}
	credentials, err := cfg.Credentials.Retrieve(ctx)
	if err != nil && ctx.Err() != nil {
		// The SDK finishes the request in the background, and caches the result for the next call.
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return aws.Credentials{}, "", relay.Hint(errors.New("get AWS credentials: no credential source answered in time"), credentialsHint)
		}
		return aws.Credentials{}, "", fmt.Errorf("get AWS credentials: %w", ctx.Err())
	}
	if err != nil || !credentials.CanExpire {
		c.forget(cfg)
	}
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok { // its text may quote the program's output
		return aws.Credentials{}, "", relay.Hint(errors.New("get AWS credentials: the profile's credential_process failed or printed no valid credentials"),
			"run the credential_process command by hand")
	}
	if err != nil {
		// Not wrapped: callers would take a network error of STS for one of their own server.
		return aws.Credentials{}, "", relay.Hint(errors.New("get AWS credentials: "+err.Error()), credentialsHint)
	}
	return credentials, cfg.Region, nil
}

func (c *Chain) load(ctx context.Context, scope Scope) (*aws.Config, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loaded != nil && c.scope == scope {
		return c.loaded, nil
	}
	// Requests are rare, and a Chain has no Close that could end idle connections.
	client := awshttp.NewBuildableClient().WithTimeout(timeout).
		WithTransportOptions(func(t *http.Transport) { t.DisableKeepAlives, t.OnProxyConnectResponse = true, endpoint.ProxyRefusal })
	cfg, err := config.LoadDefaultConfig(ctx,
		config.WithSharedConfigProfile(scope.Profile),
		config.WithDefaultRegion(scope.Region),
		config.WithHTTPClient(client),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = client }),
		config.WithLogger(logging.Nop{}),
	)
	if err != nil {
		return nil, err
	}
	c.loaded, c.scope = &cfg, scope
	return c.loaded, nil
}

// forget makes the next call load the configuration again.
func (c *Chain) forget(cfg *aws.Config) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loaded == cfg {
		c.loaded = nil
	}
}

const regionPattern = `[a-z]{2,4}(?:-[a-z]+)+-[0-9]+`

var (
	regionName = regexp.MustCompile(`^` + regionPattern + `$`)
	// The region comes before or after the service, depending on the service and the partition.
	regionInHost = regexp.MustCompile(`\.(` + regionPattern + `)(?:\.rds)?\.amazonaws\.com(?:\.cn)?\.?$`)
)

// RegionOf returns the region in the host name of an RDS or MSK endpoint, or "".
func RegionOf(host string) string {
	if match := regionInHost.FindStringSubmatch(strings.ToLower(host)); match != nil {
		return match[1]
	}
	return ""
}
