//go:build unix

package testenv

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SetPassword makes a user, or changes its password, for SCRAM-SHA-256 and
// SCRAM-SHA-512. Connections that have logged in stay.
func (k *KafkaServer) SetPassword(t testing.TB, user, password string) {
	t.Helper()
	const rounds = 4096
	salt := []byte("salt of " + user)
	short, err := pbkdf2.Key(sha256.New, password, salt, rounds, sha256.Size)
	if err != nil {
		t.Fatal(err)
	}
	long, err := pbkdf2.Key(sha512.New, password, salt, rounds, sha512.Size)
	if err != nil {
		t.Fatal(err)
	}
	err = k.ask(func(ctx context.Context, c *kgo.Client) error {
		// One request a mechanism: a name may stand in a request once only.
		for mechanism, salted := range map[int8][]byte{1: short, 2: long} {
			change := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
			change.Name, change.Mechanism, change.Iterations = user, mechanism, rounds
			change.Salt, change.SaltedPassword = salt, salted
			req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
			req.Upsertions = append(req.Upsertions, change)
			resp, err := req.RequestWith(ctx, c)
			if err != nil {
				return err
			}
			if err := kerr.ErrorForCode(resp.Results[0].ErrorCode); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatalf("set password of Kafka user %q: %v", user, err)
	}
}
