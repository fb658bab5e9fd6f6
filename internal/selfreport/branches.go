package selfreport

// Branches tells relays whose routes have different branches which of them has the newer ones.
type Branches struct {
	// Digest is equal only if each topic has the same branches. It is empty if none has any.
	Digest string `json:"digest,omitempty"`
	// SinceMillis is when the relay got those branches, in Unix time by its own clock.
	SinceMillis int64 `json:"since_ms"`
	// Barred says that a topic waits because a relay of an earlier release has a lease.
	Barred bool `json:"barred,omitempty"`
	// Refused says that a topic waits because the outbox or the relay's role is not set up for
	// branches. [Report].Error has the cause.
	Refused bool `json:"refused,omitempty"`
}
