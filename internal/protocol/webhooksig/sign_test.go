package webhooksig

import (
	"encoding/base64"
	"strings"
	"testing"
)

const (
	oldSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	newSecret = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD"
)

// TestSign_PublishedVectors: those of the specification's own libraries.
func TestSign_PublishedVectors(t *testing.T) {
	t.Parallel()
	for _, secret := range []string{oldSecret, strings.TrimPrefix(oldSecret, "whsec_")} {
		secrets, err := ParseSecrets(secret)
		if err != nil {
			t.Fatal(err)
		}
		got := Sign(secrets, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`))
		if want := "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; got != want {
			t.Errorf("signature %s, want %s", got, want)
		}
	}
}

func TestSign_Secrets(t *testing.T) {
	t.Parallel()
	both, err := ParseSecrets(newSecret + "\n" + oldSecret + " ")
	if err != nil || len(both) != 2 {
		t.Fatalf("two secrets: %d, %v", len(both), err)
	}
	if all := strings.Fields(Sign(both, "id", "1", nil)); len(all) != 2 || all[0] == all[1] {
		t.Errorf("signatures of two secrets: %q", all)
	}
	for name, text := range map[string]string{
		"empty": "", "prefix alone": "whsec_", "too short": "whsec_c2hvcnQ=", "no base64": "whsec_*********************************",
		"too long": "whsec_" + base64.StdEncoding.EncodeToString(make([]byte, 65)), "private key": "whsk_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
	} {
		if _, err := ParseSecrets(text); err == nil || len(text) > 6 && strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestSign_IDHasNoDots: the signed text is joined with dots.
func TestSign_IDHasNoDots(t *testing.T) {
	t.Parallel()
	for identity, want := range map[string]string{
		"0198c0de-0000-7000-8000-000000000001": "0198c0de-0000-7000-8000-000000000001",
		"shop/public.outbox/17":                "shop/public%2Eoutbox/17",
	} {
		if got := ID(identity); got != want {
			t.Errorf("%s: %s, want %s", identity, got, want)
		}
	}
}
