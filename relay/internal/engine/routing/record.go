package routing

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/stored/branchrecord"
	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// This file decides how a route splits a topic whose record says more than the route does.

// condition is the stored form of a [branchRule]. A topic has a JSON object of them, by branch.
type condition struct {
	Type    string            `json:"type,omitempty"`
	Headers map[string]string `json:"when_headers,omitempty"`
}

func (c condition) seal(branch string) string {
	text, _ := json.Marshal(c) // it has only texts
	return branchrecord.Seal(branch, text)
}

// seals returns a [branchrecord.Seal] for each branch that takes new events.
func (f *Fork) seals() (entries []string) {
	for _, b := range f.BranchRoutes {
		if !b.Rule.Retired {
			entries = append(entries, condition{b.Rule.Typ, b.Rule.Headers}.seal(b.Rule.Name))
		}
	}
	return entries
}

// withEntries returns a copy of the fork whose record has further entries.
func (f *Fork) withEntries(more []string) *Fork {
	with := *f
	with.Entries = slices.Concat(f.Entries, more)
	slices.Sort(with.Entries)
	with.Record = strings.Join(with.Entries, ",")
	return &with
}

// Own returns the fork of a route that the record does not amend.
func (f *Fork) Own(sealed bool) *Fork {
	if sealed {
		return f.sealed
	}
	return f
}

// provenRule returns the rule of a lacked branch, if the record has its seal. A branch without
// conditions needs none stored.
func provenRule(name, record string, stored condition) (_ branchRule, seal string) {
	for _, c := range []condition{stored, {}} {
		if seal := c.seal(name); branchrecord.Has(record, seal) {
			return branchRule{Name: name, Typ: c.Type, Headers: c.Headers}, seal
		}
	}
	return branchRule{}, ""
}

func conditionsOf(branches []*Route) string {
	all := map[string]condition{}
	for _, b := range branches {
		if b != nil { // otherwise its route is refused
			all[b.Rule.Name] = condition{b.Rule.Typ, b.Rule.Headers}
		}
	}
	if len(all) == 0 {
		return ""
	}
	text, _ := json.Marshal(all) // it has only texts
	return string(text)
}

// parseConditions returns none for a text that it does not understand in full, as that of a later release.
func parseConditions(text string) (all map[string]condition) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&all) != nil {
		return nil
	}
	return all
}

// Lacks returns the branches that take new events by a topic's record and that the route does not name.
func (f *Fork) Lacks(record string) []string {
	return branchrecord.Lacked(record, func(name string) bool { return f.Takers[name] != nil })
}

// Revived returns the branches that take new events by the route, and that the record calls retired.
func (f *Fork) Revived(record string) (names []string) {
	for _, b := range f.BranchRoutes {
		if !b.Rule.Retired && branchrecord.Has(record, branchrecord.Retired(b.Rule.Name)) {
			names = append(names, b.Rule.Name)
		}
	}
	return names
}

// Overruled returns those of them that an operator has retired against the route.
func (f *Fork) Overruled(record string, stored ability.Conditions) []string {
	return slices.DeleteFunc(f.Revived(record), func(name string) bool { return !branchrecord.Has(stored.Retired, name) })
}

// ToStore returns what is to be stored while the fork is in force. An operator's retirement ends
// when the route itself retires the branch, or leaves it out.
func (f *Fork) ToStore(stored ability.Conditions) ability.Conditions {
	retired := slices.DeleteFunc(branchrecord.Names(stored.Retired), func(name string) bool {
		return f.Takers[name] == nil || f.Takers[name].Rule.Retired
	})
	return ability.Conditions{Text: f.Conditions, Retired: strings.Join(retired, ",")}
}

// Under returns the fork by which a topic is split, given its record and its stored conditions. That
// has the branches which the route lacks too, and retires those that an operator has retired.
//
// It returns nil if the topic must wait: if the conditions of a lacked branch are not proven, if the
// route may have replaced it, or if no branch is left. Unless seals is set, a route's own record gains no seals.
func (f *Fork) Under(record string, conditions ability.Conditions, seals bool) *Fork {
	lacked, overruled := f.Lacks(record), f.Overruled(record, conditions)
	if len(lacked)+len(overruled) == 0 {
		return f.Own(seals || record != "" && record == f.sealed.Record)
	}
	if len(lacked) > 0 && f.MayReplace(record) {
		return nil
	}
	var branches []*Route
	var entries []string
	for _, b := range f.BranchRoutes {
		rule := b.Rule
		if slices.Contains(overruled, rule.Name) {
			rule.Retired = true
			entries = append(entries, branchrecord.Retired(rule.Name))
		}
		branches = append(branches, &Route{Rule: rule})
	}
	stored := parseConditions(conditions.Text)
	for _, name := range lacked {
		rule, seal := provenRule(name, record, stored[name])
		if seal == "" {
			return nil
		}
		branches, entries = append(branches, &Route{Rule: rule}), append(entries, name, seal)
	}
	under := f.sealed.withEntries(entries)
	under.BranchRoutes, under.Conditions = branches, conditionsOf(branches)
	if len(branchrecord.Active(under.Record)) == 0 {
		return nil
	}
	return under
}

// MayReplace reports whether the route is plain, or sends new events by a branch that the record has
// under none of its names. Either may send to the place of a lacked branch, and overtake its copies.
func (f *Fork) MayReplace(record string) bool {
	recorded := map[string]bool{}
	for _, name := range branchrecord.Names(record) {
		if b := f.Takers[name]; b != nil {
			recorded[b.Rule.Owner] = true
		}
	}
	return len(f.Names) == 0 || slices.ContainsFunc(f.BranchRoutes, func(b *Route) bool {
		return !recorded[b.Rule.Name] && !b.Rule.Retired && !b.Drop
	})
}

// LackedBranches returns the error of a relay whose route for a topic lacks recorded branches.
func LackedBranches(topic string, holdsTopic bool, branches []string) error {
	cause, hint := selfreport.ExplainLack(topic, holdsTopic, branches...)
	return errclass.Hint(errors.New(cause), hint)
}

// WhyHeld explains why a topic has no fork, and returns the branch that it names.
func (f *Fork) WhyHeld(topic, record string, stored ability.Conditions) (branch string, why error) {
	if lacked := f.Lacks(record); len(lacked) > 0 {
		return lacked[0], LackedBranches(topic, true, lacked)
	}
	branch = f.Revived(record)[0]
	if !branchrecord.Has(stored.Retired, branch) {
		return branch, errclass.Hint(fmt.Errorf("topic %q waits until the relay has read whether an operator retired its branch %q", topic, branch),
			"if that lasts, see the relay's log")
	}
	cause, hint := selfreport.ExplainOverruled(topic, f.Overruled(record, stored))
	return branch, errclass.Hint(errors.New(cause+", and no other branch is left"), hint)
}
