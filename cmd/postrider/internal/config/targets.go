package config

import "slices"

// Target is a place to which events are sent: a route without branches, or one branch of a route.
// A route or branch that drops its events is none. Code that asks where events go walks over
// targets, and so needs no case for branches.
type Target struct {
	// Route selects the events. It is the enclosing route of a branch.
	Route *Route
	// Condition is zero unless the target is a branch.
	Condition Condition
	// Sending points into the configuration.
	*Sending

	path string
}

// Targets returns the targets of all routes, in the order of the file.
func (c *Config) Targets() (all []Target) {
	for i := range c.Routes {
		all = append(all, c.Routes[i].targets(index("routes", i))...)
	}
	return all
}

// TargetsOf returns the targets of the first route that takes a topic of a database.
func (c *Config) TargetsOf(topic string, d Database) []Target {
	i := slices.IndexFunc(c.Routes, func(r Route) bool { return r.Takes(topic, d) })
	if i < 0 {
		return nil
	}
	return c.Routes[i].targets(index("routes", i))
}

func (r *Route) targets(path string) (all []Target) {
	if r.sends() {
		return []Target{{Route: r, Sending: &r.Sending, path: path}}
	}
	for i := range r.Branches {
		if b := &r.Branches[i]; !b.Drop {
			all = append(all, Target{Route: r, Condition: b.Condition, Sending: &b.Sending, path: index(path+".branches", i)})
		}
	}
	return all
}

// sendings returns the settings of all routes and branches. Those that send nothing can hold secrets too.
func (c *Config) sendings() (all []*Sending) {
	for i := range c.Routes {
		r := &c.Routes[i]
		all = append(all, &r.Sending)
		for j := range r.Branches {
			all = append(all, &r.Branches[j].Sending)
		}
	}
	return all
}
