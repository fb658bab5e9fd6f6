package selfreport

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay/driver"
)

// maxBytes bounds a report, because every relay reads all of them with each renewal.
const maxBytes = 64 << 10

// Encode returns the JSON. While that is too long, each list of troubles loses its second half. The
// announcement is never cut, because relays decide by it. Its own lists are short.
func (r Report) Encode() string {
	for {
		text, _ := json.Marshal(r) // it has only texts and numbers
		if len(text) <= maxBytes || !r.shorten() {
			return escape.ASCII(text) // so that no encoding of a database can fail a renewal
		}
	}
}

// shorten reports false if each list is down to its first entry.
func (r *Report) shorten() (shorter bool) {
	if len(r.Outages) == 1 && len(r.Outages[0].AllTopics()) > 0 {
		r.Outages, shorter = slices.Clone(r.Outages), true
		r.Outages[0].Topics, r.Outages[0].Keys = nil, nil
	}
	halved := []bool{halve(&r.Outages), halve(&r.Unreached), halve(&r.Failing), halve(&r.NoRoute), halve(&r.Drains), halve(&r.Locks), halve(&r.Holdups)}
	shorter = shorter || slices.Contains(halved, true)
	r.Partial = r.Partial || shorter
	return shorter
}

// fitting returns the first entries of a list whose JSON has at most that many bytes.
func fitting[T any](list []T, bytes int) []T {
	for i, entry := range list {
		text, _ := json.Marshal(entry) // it has only texts and booleans
		if bytes -= len(text) + len(","); bytes < 0 {
			return list[:i]
		}
	}
	return list
}

func halve[T any](list *[]T) (shorter bool) {
	before := len(*list)
	*list = (*list)[:(before+1)/2]
	return len(*list) < before
}

// Decode returns a relay's report, which is zero before its first renewal. After an error, nothing
// is known of the relay, and the caller must not take it for healthy.
func Decode(m driver.Member) (Report, error) {
	if m.Protocol != protocol.Number {
		return Report{}, fmt.Errorf("it is of another release (version %s)", m.Version)
	}
	if m.Beat == 0 {
		return Report{}, nil
	}
	var r Report
	if err := json.Unmarshal([]byte(m.Report), &r); err != nil {
		return Report{}, fmt.Errorf("its report is damaged: %w", err)
	}
	if r.Fleet == nil {
		return Report{}, errors.New("its report has no settings")
	}
	return r, nil
}
