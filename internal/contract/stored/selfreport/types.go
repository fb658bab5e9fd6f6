package selfreport

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
)

// TypeRule is one entry of an application's table of handlers.
type TypeRule struct {
	// Type is an event type or a pattern.
	Type    string `json:"type"`
	Ignored bool   `json:"ignored,omitempty"`
}

// Types tells the other relays which event types an application handles.
type Types struct {
	// Handler is the name that all instances of the application share.
	Handler string `json:"handler"`
	// Digest is equal for equal tables, even if Rules had to be left out.
	Digest string `json:"digest"`
	// Rules are in the order in which they are matched. They are nil if they did not fit in the report.
	Rules []TypeRule `json:"rules,omitempty"`
}

// FormerTypes is the table of an instance that a relay has seen running.
type FormerTypes struct {
	Types Types  `json:"types"`
	Host  string `json:"host"`
	// Seen is by the database's clock.
	Seen time.Time `json:"seen"`
}

// NewTypes describes a table.
func NewTypes(handler string, rules []TypeRule) Types {
	sum := sha256.New()
	for _, rule := range rules {
		fmt.Fprintf(sum, "%q %t\n", rule.Type, rule.Ignored)
	}
	return Types{Handler: handler, Digest: hex.EncodeToString(sum.Sum(nil)[:8]), Rules: rules}
}

// MayHandle reports whether the table has a handler for a type, or is too large to tell.
func (t Types) MayHandle(eventType string) bool {
	for _, rule := range t.Rules {
		if naming.MatchTopic(rule.Type, eventType) {
			return !rule.Ignored
		}
	}
	return t.Rules == nil
}
