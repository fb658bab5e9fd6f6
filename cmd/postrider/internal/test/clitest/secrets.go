//go:build unix

package clitest

import (
	"strings"
)

// Whisper is in every part of the events of these tests that must not be shown.
// It is not the canary: what is known as a password is removed from every output,
// and would hide here that an event is shown.
const Whisper = "wh1sper-of-an-event"

// SecretEvent is an event of which nothing but topic, type, size and id may be
// shown: every part holds the whisper, which Program and StartRelay look for.
func SecretEvent(topic, key string, size int) []string {
	payload := `{"mail":"` + Whisper + `","more":"` + strings.Repeat("x", size) + `"}`
	return []string{"write", "--topic", topic, "--key", key, "--payload", payload, "--header", "auth=" + Whisper + "-header"}
}
