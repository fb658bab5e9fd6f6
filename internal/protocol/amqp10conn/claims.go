package amqp10conn

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// Service Bus uses claims-based security. The client connects anonymously, and sends a token
// for each entity to the address $cbs. When that token expires, the server detaches the
// entity's links, so a goroutine sends a new one in time.

const (
	// signatureLife is how long a token is valid that the client signs with a key.
	signatureLife = time.Hour
	// tokenTimeout is the time limit for getting a token from Entra ID.
	tokenTimeout = time.Minute
	// signaturePrefix begins a shared access signature.
	signaturePrefix = "SharedAccessSignature "
)

// claims are the entities whose tokens are being renewed.
type claims struct{ renewing sync.Map }

// Authorize lets the connection use a Service Bus entity from now on. With other servers it
// does nothing.
func (c *Conn) Authorize(entity string) error {
	if c.Server != ServiceBus {
		return nil
	}
	expires, err := c.putToken(entity)
	if err != nil {
		return err
	}
	if _, already := c.claims.renewing.LoadOrStore(entity, nil); !already {
		go c.renewToken(entity, expires)
	}
	return nil
}

// renewToken sends a token whenever half of the last one's remaining life has passed, which
// leaves time for several attempts. If the token expires nevertheless, the links fail, and the
// next Authorize reports the cause.
func (c *Conn) renewToken(entity string, expires time.Time) {
	defer c.claims.renewing.Delete(entity)
	for time.Now().Before(expires) {
		select {
		case <-c.Done():
			return
		case <-time.After(min(max(time.Until(expires)/2, 250*time.Millisecond), 15*time.Minute)):
		}
		if next, err := c.putToken(entity); err == nil {
			expires = next
		}
	}
}

func (c *Conn) putToken(entity string) (time.Time, error) {
	audience := "amqps://" + c.target.hosts[0] + "/" + entity
	if !c.target.tls {
		audience = "amqp" + strings.TrimPrefix(audience, "amqps")
	}
	kind, token, expires, err := c.token(audience)
	if err != nil {
		return expires, err
	}
	_, err = c.operate("$cbs", map[string]any{
		"operation": "put-token", "type": kind, "name": audience, "expiration": strconv.FormatInt(expires.Unix(), 10),
	}, token)
	if err != nil {
		return expires, fmt.Errorf("send the token: %w", err)
	}
	return expires, nil
}

// token reads the credentials again, so that a rotated key or signature needs no new connection.
func (c *Conn) token(audience string) (kind, token string, expires time.Time, err error) {
	const signed = "servicebus.windows.net:sastoken"
	t, err := c.settings.load()
	switch {
	case err != nil:
		return "", "", expires, err
	case !t.serviceBus || t.hosts[0] != c.target.hosts[0]: // these credentials are not for this server
		c.Abort()
		return "", "", expires, fmt.Errorf("url_file names another server than %s now", c.target.hosts[0])
	case t.user == "":
		token, expires, err = c.entraToken()
		return "jwt", token, expires, err
	case strings.HasPrefix(t.password, signaturePrefix):
		return signed, t.password, signatureExpiry(t.password), nil
	}
	expires = time.Now().Add(signatureLife)
	return signed, sign(audience, t.user, t.password, expires), expires, nil
}

func (c *Conn) entraToken() (string, time.Time, error) {
	ctx, cancel := context.WithTimeout(context.Background(), tokenTimeout)
	defer cancel()
	go func() {
		select {
		case <-c.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	token, expires, err := c.settings.Token(ctx)
	if err != nil {
		err = errclass.Hint(fmt.Errorf("get a token from Entra ID: %w", err), "give the process an Azure identity, or use a connection string with a key")
	}
	return token, expires, err
}

// sign makes a shared access signature. The key is used as text, although it looks like base64.
func sign(audience, policy, key string, expires time.Time) string {
	resource := strings.ToLower(url.QueryEscape(audience))
	mac := hmac.New(sha256.New, []byte(key))
	fmt.Fprintf(mac, "%s\n%d", resource, expires.Unix())
	signature := url.QueryEscape(base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	return fmt.Sprintf("%ssr=%s&sig=%s&se=%d&skn=%s", signaturePrefix, resource, signature, expires.Unix(), url.QueryEscape(policy))
}

// signatureExpiry reads the end of a signature's life. The server judges a malformed one.
func signatureExpiry(signature string) time.Time {
	fields, _ := url.ParseQuery(strings.TrimPrefix(signature, signaturePrefix))
	seconds, _ := strconv.ParseInt(fields.Get("se"), 10, 64)
	return time.Unix(seconds, 0)
}
