package plugins

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/auth/awsauth"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// The Kafka logins here need the AWS SDK or golang.org/x/oauth2. The root module must not
// force those, or the modules they require, on applications. So the command reads the
// options and fills the hooks of kafka.Config.

// kafkaLoginOptions are the options that the command handles itself.
var kafkaLoginOptions = []string{
	// The profile in the shared AWS configuration that AWS_MSK_IAM uses.
	"aws_profile",
	// The OAuth token endpoint, instead of token_file. It must use HTTPS except on loopback,
	// and redirects are not followed. Percent-encode it in a URL's query.
	"token_url",
	// The CA certificates of the token endpoint, to which the broker's tls section does not
	// apply. Default: the system's.
	"token_ca_file",
	// The OAuth client id.
	"client_id",
	// The OAuth client secret.
	"client_secret",
	// Holds the client secret instead. It is read again for each token request.
	"client_secret_file",
	// The OAuth scopes to request, as a list or separated by spaces or commas.
	"scope",
	// The audience of the token request, which some providers require.
	"audience",
	// The resources of the token request (RFC 8707), as a list or separated by spaces or commas.
	"resource",
	// Allows a token_url with plain HTTP, which exposes the client secret to the network. Default false.
	"allow_http_login",
}

// kafkaLogin holds the options of a Kafka broker that the command handles itself.
type kafkaLogin map[string]string

// apply fills the hook of the configured SASL mechanism.
func (l kafkaLogin) apply(cfg *kafka.Config, b config.Broker) error {
	mechanism := strings.ToUpper(cfg.SASL)
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(l)) {
		needs := "OAUTHBEARER"
		if name == "aws_profile" {
			needs = "AWS_MSK_IAM"
		}
		if mechanism != needs {
			errs = append(errs, fmt.Errorf("option %q: needs sasl %s", name, needs))
		}
	}
	switch {
	case len(errs) > 0:
	case mechanism == "AWS_MSK_IAM":
		l.useAWSChain(cfg, b)
	case mechanism == "OAUTHBEARER":
		errs = config.SplitErrors(l.useClientCredentials(cfg))
	}
	for i, err := range errs {
		errs[i] = fmt.Errorf("kafka broker: %w", err)
	}
	return errors.Join(errs...)
}

// containerVariables name a container credentials endpoint.
var containerVariables = []string{"AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"}

// useAWSChain takes MSK's credentials from the SDK's default chain.
//
// An access key or a container endpoint in the environment is left to package kafka, unless
// aws_profile is set. The SDK ranks a profile or a web identity above the container
// endpoint, and fails on an AWS_PROFILE that does not exist. Either would change the
// identity of a relay that relies on those variables.
//
// The first configured source therefore wins, in this order: the URL, aws_profile, the access key in
// the environment, the container endpoint of ECS or EKS Pod Identity, a web identity, AWS_PROFILE or
// the default profile, and the EC2 instance profile. Temporary credentials are renewed automatically.
func (l kafkaLogin) useAWSChain(cfg *kafka.Config, b config.Broker) {
	isSet := func(name string) bool { return os.Getenv(name) != "" }
	if l["aws_profile"] == "" && (isSet("AWS_ACCESS_KEY_ID") || slices.ContainsFunc(containerVariables, isSet)) {
		return
	}
	text, _ := b.Connect() // the broker reports an unreadable url_file
	scope := awsauth.Scope{Profile: l["aws_profile"], Region: kafkaRegion(text)}
	chain := new(awsauth.Chain)
	cfg.AWSCredentials = func(ctx context.Context) (kafka.AWSCredentials, error) {
		keys, _, err := chain.Retrieve(ctx, scope)
		return kafka.AWSCredentials{AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.SessionToken}, err
	}
}

// kafkaRegion returns the AWS region in the host names of a Kafka URL, or "".
func kafkaRegion(text string) string {
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune("/:, ", r) }) {
		if region := awsauth.RegionOf(part); region != "" {
			return region
		}
	}
	return ""
}

// useClientCredentials takes the token of OAUTHBEARER from a token endpoint.
func (l kafkaLogin) useClientCredentials(cfg *kafka.Config) error {
	switch {
	case len(l) == 0 && cfg.TokenFile == "":
		return errors.New("sasl OAUTHBEARER needs token_file, or token_url with client_id and a client secret")
	case len(l) == 0:
		return nil
	case cfg.TokenFile != "":
		return fmt.Errorf("token_file cannot be combined with %s", strings.Join(slices.Sorted(maps.Keys(l)), ", "))
	}
	source, err := newTokenSource(l)
	if err != nil {
		return err
	}
	cfg.Token = source.Token
	return nil
}
