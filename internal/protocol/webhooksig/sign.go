// Package webhooksig signs and verifies requests as Standard Webhooks 1.0 says, for the
// broker that sends them and the consumer that receives them.
package webhooksig

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/postrider/postrider/wire"
)

// The headers of Standard Webhooks 1.0.
const (
	HeaderID        = "Webhook-Id"
	HeaderTimestamp = "Webhook-Timestamp"
	HeaderSignature = "Webhook-Signature"
)

var errSecret = errors.New("not of the form whsec_ and 24 to 64 bytes in base64")

// ParseSecrets reads secrets that blanks or line ends separate.
func ParseSecrets(text string) ([][]byte, error) {
	var secrets [][]byte
	for one := range strings.FieldsSeq(text) {
		secret, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(one, "whsec_"))
		if err != nil || len(secret) < 24 || len(secret) > 64 {
			return nil, errSecret
		}
		secrets = append(secrets, secret)
	}
	if len(secrets) == 0 {
		return nil, errors.New("empty")
	}
	return secrets, nil
}

// Sign makes a signature with each secret over "<id>.<timestamp>.<body>".
func Sign(secrets [][]byte, id, timestamp string, body []byte) string {
	out := make([]byte, 0, 128)
	scratch := make([]byte, 0, 64) // for the start of the text, and then for its sum
	for i, secret := range secrets {
		mac := hmac.New(sha256.New, secret)
		mac.Write(append(scratch, id+"."+timestamp+"."...))
		mac.Write(body)
		if i > 0 {
			out = append(out, ' ')
		}
		out = base64.StdEncoding.AppendEncode(append(out, "v1,"...), mac.Sum(scratch))
	}
	return string(out)
}

// ID is the event's identity as webhook-id. The signed text is joined with
// dots, so the specification wants none in the id: those of an adopted table's
// name are encoded. A uuid stays as it is.
func ID(identity string) string {
	return strings.ReplaceAll(wire.EncodeValue(identity), ".", "%2E")
}

// Verify reports whether one of the signatures, which blanks separate, was made with one
// of the secrets.
func Verify(secrets [][]byte, id, timestamp string, body []byte, signatures string) bool {
	for own := range strings.FieldsSeq(Sign(secrets, id, timestamp, body)) {
		for one := range strings.FieldsSeq(signatures) {
			if hmac.Equal([]byte(one), []byte(own)) {
				return true
			}
		}
	}
	return false
}
