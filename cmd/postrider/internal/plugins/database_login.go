package plugins

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/cmd/postrider/internal/auth/awsauth"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/relay"
)

// Every connection to a database server gets its URL from signedURL. That is how a rotated
// password and a new IAM token reach each new connection.

// signedURL returns a function that reads a URL, and adds an IAM token if the URL asks for
// one. The function caches AWS credentials, so keep it for the life of a pool.
func signedURL(read func() (string, error)) func(context.Context) (string, error) {
	signer := new(awsauth.Signer)
	return func(ctx context.Context) (string, error) {
		text, err := read()
		if err != nil {
			return "", err
		}
		return signer.Sign(ctx, text)
	}
}

// signed is signedURL for a store. The scrubber learns the URL without the token, or it
// would grow with each connection.
func (s StoreOptions) signed(read func() (string, error)) func(context.Context) (string, error) {
	return signedURL(func() (string, error) { return s.ReadURL(read) })
}

// checkUnsigned checks the IAM settings of a URL, and passes the rest of it to check. It does
// not ask AWS for anything.
func checkUnsigned(check func(url string) error) func(url string) error {
	return func(text string) error {
		u, err := awsauth.ParseURL(text)
		if err != nil {
			return err
		}
		return check(u.Unsigned)
	}
}

// unsignedPostgresConfig parses a pool's first URL, without asking AWS for anything.
func unsignedPostgresConfig(text string) (*pgx.ConnConfig, error) {
	u, err := awsauth.ParseURL(text)
	if err != nil {
		return nil, err
	}
	return postgresConfig(u.Unsigned)
}

// postgresLogin configures each new connection from a new URL.
func postgresLogin(read func() (string, error)) func(context.Context) (*pgconn.Config, error) {
	next := signedURL(read)
	return func(ctx context.Context) (*pgconn.Config, error) {
		text, err := next(ctx)
		if err != nil {
			return nil, err
		}
		fresh, err := postgresConfig(text)
		if err != nil {
			return nil, err
		}
		pgserver.ShareAmongHosts(ctx, &fresh.Config, ConnectTimeout)
		return &fresh.Config, nil
	}
}

// inboxLogin supplies the SQL inbox broker with URLs that carry an IAM token.
type inboxLogin struct {
	unsigned string
	next     func(context.Context) (string, error)
}

// URL implements sqlinbox.URLSource.
func (l *inboxLogin) URL(ctx context.Context) (string, error) { return l.next(ctx) }

// inboxIAM takes the IAM settings out of a SQL inbox broker's options. It returns nil if
// there are none.
func inboxIAM(b config.Broker, options map[string]string) (*inboxLogin, error) {
	settings := url.Values{}
	for _, name := range awsauth.Settings() {
		if value, ok := options[name]; ok {
			settings.Set(name, value)
			delete(options, name)
		}
	}
	if len(settings) == 0 {
		return nil, nil //nolint:nilnil // a broker without an IAM login is no error
	}
	read := func() (string, error) {
		text, err := b.FullURL()
		return config.WithQuery(text, settings), err
	}
	text, err := read()
	if err != nil {
		return nil, err
	}
	u, err := awsauth.ParseURL(text)
	if err != nil {
		return nil, fmt.Errorf("sql inbox: %w", err)
	}
	return &inboxLogin{unsigned: u.Unsigned, next: signedURL(read)}, nil
}

// awsIAMHint says what to do about an error of an IAM login, or "".
func awsIAMHint(text string, err error) string {
	if u, _ := awsauth.ParseURL(text); !u.IAM() {
		return ""
	}
	const refused = "check that IAM database authentication is on, that the AWS identity is allowed rds-db:connect for this user, that the host is the AWS endpoint itself, and that "
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	_, unknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	case sqlcode.Postgres(err) == sqlcode.LoginRefused:
		return refused + "the user has the role rds_iam"
	case mysqlserver.Kind(err) == sqlcode.LoginRefused:
		return refused + "the user is identified with AWSAuthenticationPlugin"
	case unverified || unknownCA:
		return "name the certificate bundle of Amazon RDS in the URL (sslrootcert in PostgreSQL, ssl-ca in MySQL), and use the AWS endpoint as the host"
	}
	return relay.HintOf(err)
}
