package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/twmb/franz-go/pkg/sasl/aws"

	"github.com/postrider/postrider/internal/input"
)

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
