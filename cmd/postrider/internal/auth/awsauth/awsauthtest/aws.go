// Package awsauthtest stands in for AWS in tests: it serves credentials on loopback and
// checks RDS tokens.
package awsauthtest

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
)

// AWS is a mock of STS, of the SSO portal and of a container credentials endpoint.
type AWS struct {
	// URL is the base of all three. The container endpoint is URL + "/container".
	URL string
	// Home is the process's home directory, and holds the files config and credentials.
	Home string
	// Requests counts the requests.
	Requests atomic.Int64
	// Expired makes the mock return credentials that have already expired.
	Expired atomic.Bool
}

// Start starts the mock and isolates the process until the test ends. The process has no
// credentials, does not ask the instance metadata service, and reaches STS and SSO at the mock.
func Start(t *testing.T) *AWS {
	t.Helper()
	a := &AWS{Home: t.TempDir()}
	server := httptest.NewServer(http.HandlerFunc(a.serve))
	t.Cleanup(server.Close)
	a.URL = server.URL
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "") // restores the variable after the test
			testutil.Must(t, os.Unsetenv(name))
		}
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("HOME", a.Home)
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(a.Home, "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(a.Home, "credentials"))
	for _, service := range []string{"STS", "SSO", "SSO_OIDC"} {
		t.Setenv("AWS_ENDPOINT_URL_"+service, a.URL)
	}
	return a
}

// Write replaces a file below Home atomically, and returns its path.
func (a *AWS) Write(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(a.Home, name)
	err := os.MkdirAll(filepath.Dir(file), 0o700)
	if err == nil {
		err = os.WriteFile(file+".next", []byte(text), 0o600)
	}
	if err == nil {
		err = os.Rename(file+".next", file)
	}
	testutil.Must(t, err)
	return file
}

// WriteKey replaces the credentials file with one profile.
func (a *AWS) WriteKey(t *testing.T, profile, key string) {
	t.Helper()
	a.Write(t, "credentials", fmt.Sprintf("[%s]\naws_access_key_id = %s\naws_secret_access_key = %s\n", profile, key, SecretOf(key)))
}

// UseWebIdentity sets the environment as IAM roles for service accounts (IRSA) do.
func (a *AWS) UseWebIdentity(t *testing.T) {
	t.Helper()
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/relay")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", a.Write(t, "web-identity", "service-account-token"))
}

// SecretOf returns the secret access key that belongs to an access key id.
func SecretOf(key string) string { return "secret-of-" + key }

// serve names each access key after its source and the request's number: WEB1, ROLE2.
func (a *AWS) serve(w http.ResponseWriter, r *http.Request) {
	n := a.Requests.Add(1)
	expiry := time.Now().Add(time.Hour).UTC()
	if a.Expired.Load() {
		expiry = expiry.Add(-2 * time.Hour)
	}
	const session = "session/token+with=signs"
	action := r.FormValue("Action")
	sts := func(source string) string {
		key := fmt.Sprint(source, n)
		return fmt.Sprintf(`<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>`+
			`<SessionToken>%s</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
			action, key, SecretOf(key), session, expiry.Format(time.RFC3339))
	}
	var body string
	switch {
	case action == "AssumeRoleWithWebIdentity" && r.FormValue("WebIdentityToken") == "service-account-token":
		body = sts("WEB")
	case action == "AssumeRole" && r.Header.Get("Authorization") != "":
		body = sts("ROLE")
	case r.URL.Path == "/container":
		key := fmt.Sprint("CONTAINER", n)
		body = fmt.Sprintf(`{"AccessKeyId":%q,"SecretAccessKey":%q,"Token":%q,"Expiration":%q}`, key, SecretOf(key), session, expiry.Format(time.RFC3339))
	case r.URL.Path == "/federation/credentials" && r.Header.Get("X-Amz-Sso_bearer_token") == "sso-token":
		key := fmt.Sprint("SSO", n)
		body = fmt.Sprintf(`{"roleCredentials":{"accessKeyId":%q,"secretAccessKey":%q,"sessionToken":%q,"expiration":%d}}`, key, SecretOf(key), session, expiry.UnixMilli())
	default:
		w.WriteHeader(http.StatusForbidden)
		body = `<ErrorResponse><Error><Code>AccessDenied</Code><Message>not allowed</Message></Error></ErrorResponse>`
	}
	_, _ = w.Write([]byte(body)) //nolint:gosec // no browser reads it
}

// Signed says who signed a token.
type Signed struct{ Key, Region string }

// CheckToken verifies an RDS token for an endpoint and a user. It computes Signature
// Version 4 itself, so that it does not share a mistake with the code under test.
func CheckToken(token, endpoint, user string) (Signed, error) {
	host, rawQuery, _ := strings.Cut(token, "?")
	query, err := url.ParseQuery(rawQuery)
	if err != nil || strings.TrimSuffix(host, "/") != endpoint || query.Get("Action") != "connect" || query.Get("DBUser") != user {
		return Signed{}, errors.New("not a token for this endpoint and user")
	}
	key, scope, _ := strings.Cut(query.Get("X-Amz-Credential"), "/")
	parts := strings.Split(scope, "/")
	if len(parts) != 4 || parts[2] != "rds-db" {
		return Signed{}, errors.New("not a token for RDS")
	}
	signature := query.Get("X-Amz-Signature")
	query.Del("X-Amz-Signature")
	request := fmt.Appendf(nil, "GET\n/\n%s\nhost:%s\n\nhost\n%x", strings.ReplaceAll(query.Encode(), "+", "%20"), endpoint, sha256.Sum256(nil))
	sum := []byte("AWS4" + SecretOf(key))
	for _, part := range append(parts, fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", query.Get("X-Amz-Date"), scope, sha256.Sum256(request))) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	if fmt.Sprintf("%x", sum) != signature {
		return Signed{}, errors.New("wrong signature")
	}
	return Signed{key, parts[1]}, nil
}
