package config

import (
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/relay"
)

// Branch is one of several places to which a route sends its events.
type Branch struct {
	Condition
	Sending
	Disposal
}

// Condition names a branch, and says which events it takes.
type Condition struct {
	Name        string            `yaml:"name" doc:"A name that is unique among the branches: up to 64 letters, digits, hyphens and underscores. Waiting events are stored under it, so set \"formerly\" when you change it."`
	Type        string            `yaml:"type" doc:"Takes only the events whose type fits this pattern. Default: all."`
	WhenHeaders map[string]string `yaml:"when_headers" doc:"Takes only the events that have each of these headers, with a value that fits the pattern."`
	Retired     bool              `yaml:"retired" default:"false" doc:"Takes no new events, and still delivers those that wait for the branch."`
}

// Disposal has the settings that a route, a consumer and a branch share, but no branch inherits.
type Disposal struct {
	Drop     bool  `yaml:"drop" default:"false" doc:"Moves events to the history without sending them: all, or with \"branches\" those that no branch takes."`
	Formerly Names `yaml:"formerly" doc:"The name of a branch that is gone, or a list of names. The events that still wait for it are delivered here, before any new one."`
}

// Names is a list that a file can also give as a single name.
type Names []string

// branching is a section with branches, whose settings default to its own.
type branching interface {
	// newBranch returns a branch with all that it inherits.
	newBranch() any
}

func (r *Route) newBranch() any { return Branch{Sending: r.Sending} }

// misplaced explains a setting that stands one level too high or too low, or returns "".
func misplaced(name string, section reflect.Type) string {
	switch section {
	case reflect.TypeFor[Route](), reflect.TypeFor[Consumer]():
		if slices.Contains([]string{"type", "when_headers", "retired"}, name) {
			return " (it is a setting of a branch: put it under branches)"
		}
	case reflect.TypeFor[Branch]():
		if slices.Contains([]string{"topic", "database", "schema", "branches"}, name) {
			return " (it is a setting of the enclosing route: a branch selects by type and when_headers)"
		}
	}
	return ""
}

// Takes reports whether the branch takes a new event. The zero condition takes all.
func (c Condition) Takes(eventType string, headers map[string]string) bool {
	for name, pattern := range c.WhenHeaders {
		if value, ok := headers[name]; !ok || !naming.MatchTopic(pattern, value) {
			return false
		}
	}
	return !c.Retired && (c.Type == "" || naming.MatchTopic(c.Type, eventType))
}

// overlaps reports whether two branches can take the same event.
func (c Condition) overlaps(other Condition) bool {
	for name, pattern := range c.WhenHeaders {
		if theirs, ok := other.WhenHeaders[name]; ok && !PatternsOverlap(pattern, theirs) {
			return false
		}
	}
	return !c.Retired && !other.Retired && (c.Type == "" || other.Type == "" || PatternsOverlap(c.Type, other.Type))
}

// PatternsOverlap reports whether some text fits both patterns. If both have an asterisk, only
// their beginnings and their ends can exclude each other.
func PatternsOverlap(a, b string) bool {
	headA, _, openA := strings.Cut(a, "*")
	headB, _, openB := strings.Cut(b, "*")
	if !openA {
		return naming.MatchTopic(b, a)
	}
	if !openB {
		return naming.MatchTopic(a, b)
	}
	tailA, tailB := a[strings.LastIndex(a, "*")+1:], b[strings.LastIndex(b, "*")+1:]
	return (strings.HasPrefix(headA, headB) || strings.HasPrefix(headB, headA)) && (strings.HasSuffix(tailA, tailB) || strings.HasSuffix(tailB, tailA))
}

var branchName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

const (
	badBranchName = "must be 1 to 64 letters, digits, hyphens and underscores"
	// maxTopic is the size of the outbox's column, which holds a copy's topic and its branch.
	maxTopic = 255
)

// checkBranches makes sure that each waiting copy has at most one taker.
func (r Route) checkBranches(path string, problems *Problems) {
	taken := map[string]bool{}
	for i, b := range r.Branches {
		at := index(path+".branches", i)
		switch {
		case b.Name == "":
			problems.add(at+".name", "missing")
		case !branchName.MatchString(b.Name):
			problems.add(at+".name", badBranchName)
		case taken[b.Name]:
			problems.add(at+".name", "%q is used twice", b.Name)
		case len(naming.CopyTopic(strings.ReplaceAll(r.Topic, "*", ""), b.Name)) > maxTopic:
			problems.add(at+".name", "too long for this topic: the two may have %d bytes together", maxTopic-len(naming.CopyTopic("", "")))
		}
		taken[b.Name] = true
		if _, ok := b.WhenHeaders[""]; ok {
			problems.add(at+".when_headers", "a header without a name")
		}
	}
	for i, b := range r.Branches {
		b.Formerly.check(index(path+".branches", i)+".formerly", taken, problems)
	}
	if len(r.Branches) == 0 {
		r.Formerly.check(path+".formerly", taken, problems)
		return
	}
	if len(r.Formerly) > 0 {
		problems.add(path+".formerly", "not beside branches (put it on the branch that takes over)")
	}
	if !r.Drop && !slices.ContainsFunc(r.Branches, func(b Branch) bool { return !b.Retired }) {
		problems.add(path+".branches", "all are retired, so every new event would fail (%s)", advice.AllRetired)
	}
}

// check adds the names to those that are taken.
func (names Names) check(path string, taken map[string]bool, problems *Problems) {
	for _, name := range names {
		switch {
		case !branchName.MatchString(name):
			problems.add(path, badBranchName)
		case taken[name]:
			problems.add(path, "%q is still the name of a branch, or is named twice", name)
		}
		taken[name] = true
	}
}

// checkOutboxes refuses branches where the relay cannot replace an event by its copies.
func (r Route) checkOutboxes(databases []Database, path string, problems *Problems) {
	other := ""
	if len(databases) > 1 && r.Database == "" {
		other = `, or limit the route to another database with "database"`
	}
	for _, d := range databases {
		switch {
		case len(r.Branches) == 0 || !r.Serves(d.Name):
		case d.Columns != nil:
			problems.add(path+".branches", `database %q is an adopted table, which cannot hold copies (use "capture" in place of "columns"%s)`, printable(d.Name), other)
		case d.Claim == relay.ClaimCompeting:
			problems.add(path+".branches", "database %q has competing claims, which cannot keep copies in order (use claim: lanes%s)", printable(d.Name), other)
		}
	}
}

// HasBranches reports whether a route with branches may take events of a database.
func (c *Config) HasBranches(d Database) bool {
	return slices.ContainsFunc(c.Routes, func(r Route) bool { return len(r.Branches) > 0 && r.Serves(d.Name) })
}
