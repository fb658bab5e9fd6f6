package selfreport

import "slices"

// RouteNames has the names under which a route sends events. Operators' commands resolve the name
// of a branch against them.
type RouteNames struct {
	Topic  string `json:"topic"`
	Schema string `json:"schema,omitempty"`
	// Exits are the route's branches. A route without branches has one exit, whose name is empty.
	Exits []Exit `json:"exits"`
}

// Exit is a branch, or a route without branches.
type Exit struct {
	Name     string   `json:"name,omitempty"`
	Formerly []string `json:"formerly,omitempty"`
	Retired  bool     `json:"retired,omitempty"`
	// Selective says that it may take only some events of its topic.
	Selective bool `json:"selective,omitempty"`
}

// Has reports whether the exit has or had a name.
func (x Exit) Has(name string) bool { return x.Name == name || slices.Contains(x.Formerly, name) }

// nameBytes bounds the JSON of the names. A report that is shortened keeps them.
const nameBytes = 6 << 10

// FirstNames returns as many of the routes as an announcement can hold.
func FirstNames(routes []RouteNames) []RouteNames { return fitting(routes, nameBytes) }
