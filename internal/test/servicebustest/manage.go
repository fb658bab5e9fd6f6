package servicebustest

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
)

// Signature returns a shared access signature of the namespace's policy for a URI.
func Signature(uri string, expires time.Time) string {
	resource, expiry := url.QueryEscape(uri), strconv.FormatInt(expires.Unix(), 10)
	return "SharedAccessSignature sr=" + resource + "&sig=" + url.QueryEscape(digest(resource, expiry)) + "&se=" + expiry + "&skn=" + Policy
}

func digest(resource, expiry string) string {
	mac := hmac.New(sha256.New, []byte(Key))
	mac.Write([]byte(resource + "\n" + expiry))
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// manage answers a request on the link that its reply-to names.
func (c *connection) manage(address string, m *amqp.Message) {
	operation, _ := m.ApplicationProperties["operation"].(string)
	status, body := int32(http.StatusBadRequest), any(amqp.Null{})
	statusName := "statusCode"
	switch answer := c.server.intercept(operation, m); {
	case answer != nil:
		status = answer.Status
	case address == "$cbs" && operation == "put-token":
		status, statusName = c.putToken(m), "status-code"
	case operation == "com.microsoft:renew-session-lock", operation == "com.microsoft:renew-lock":
		status, body = c.renew(m)
	}
	if status/100 == 2 {
		c.server.counts[operation]++
	}
	if l := c.find(func(l *link) bool { return l.outgoing && l.address == address && l.replyTo == *m.Properties.ReplyTo }); l != nil {
		l.send(&amqp.Message{
			Properties:            &amqp.MessageProperties{CorrelationID: m.Properties.MessageID},
			ApplicationProperties: map[string]any{statusName: status}, Value: body,
		}, []byte{0}, true)
	}
}

func (c *connection) putToken(m *amqp.Message) int32 {
	token, _ := m.Value.(string)
	name, _ := m.ApplicationProperties["name"].(string)
	audience, err := url.Parse(name)
	if err != nil {
		return http.StatusBadRequest
	}
	var expires time.Time
	switch entra := c.server.cfg.Entra; m.ApplicationProperties["type"] {
	case "servicebus.windows.net:sastoken":
		expires = verify(token, audience)
	case "jwt":
		if entra != nil {
			expires = entra(token)
		}
	}
	if time.Now().After(expires) {
		return http.StatusUnauthorized
	}
	c.claims[strings.TrimPrefix(audience.Path, "/")] = expires
	return http.StatusAccepted
}

// verify returns when a signature expires, or the zero time if it is not valid for the audience.
func verify(token string, audience *url.URL) time.Time {
	raw := map[string]string{}
	for field := range strings.SplitSeq(strings.TrimPrefix(token, "SharedAccessSignature "), "&") {
		name, text, _ := strings.Cut(field, "=")
		raw[name] = text
	}
	signature, _ := url.QueryUnescape(raw["sig"])
	resource, _ := url.QueryUnescape(raw["sr"])
	_, scope, _ := strings.Cut(strings.ToLower(resource), "://")
	if raw["skn"] != Policy || signature != digest(raw["sr"], raw["se"]) || !strings.HasPrefix(strings.ToLower(audience.Host+audience.Path), scope) {
		return time.Time{}
	}
	seconds, _ := strconv.ParseInt(raw["se"], 10, 64)
	return time.Unix(seconds, 0)
}

func (c *connection) renew(m *amqp.Message) (status int32, reply any) {
	until := time.Now().Add(c.server.cfg.Lock)
	body, _ := m.Value.(map[string]any)
	l := c.find(func(l *link) bool { return l.name == m.ApplicationProperties["associated-link-name"] })
	if l == nil {
		return http.StatusGone, amqp.Null{}
	}
	if l.session != "" && body["session-id"] == l.session {
		l.until = until
		return http.StatusOK, map[string]any{"expiration": until}
	}
	tokens, _ := body["lock-tokens"].([]amqp.UUID)
	for _, e := range l.unsettled {
		if len(tokens) == 1 && e.token == tokens[0] && e.holder == l {
			e.until = until
			return http.StatusOK, map[string]any{"expirations": []time.Time{until}}
		}
	}
	return http.StatusGone, amqp.Null{}
}
