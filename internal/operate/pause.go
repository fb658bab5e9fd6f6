package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/text/escape"
)

// Target is what can be paused.
type Target struct {
	// Kind is topic, branch or destination.
	Kind string `json:"kind"`
	// Name is no pattern. A destination's means that one at every broker, unless it is
	// BROKER/NAME, as a relay writes it. For a branch, it is the topic, or empty for all topics.
	Name   string `json:"name"`
	Branch string `json:"branch,omitempty"`
}

// TopicTarget returns the target for a topic, or for a branch if one is named.
func TopicTarget(topic, branch string) Target {
	if branch == "" {
		return Target{Kind: "topic", Name: topic}
	}
	return Target{Kind: storeapi.ControlBranch, Name: topic, Branch: branch}
}

// TargetOf returns what a control pauses.
func TargetOf(c storeapi.Control) Target {
	t := Target{Kind: c.Kind, Name: c.Name}
	if c.Kind == storeapi.ControlBranch {
		t.Name, t.Branch = naming.CutBranch(c.Name)
	}
	return t
}

// holds reports whether a pause of the target is known to keep an event from being sent.
func (t Target) holds(e Event) bool {
	if t.Kind == "destination" {
		return e.Destination.Is(t.Name)
	}
	return (t.Name == "" || t.Name == e.Topic) && (t.Branch == "" || t.Branch == e.Branch)
}

// StoredName is the name of the target's control.
func (t Target) StoredName() string { return StoredTopic(t.Name, t.Branch) }

func (t Target) String() string { return t.format("%s %q") }

// Label is String without quotes, for lists.
func (t Target) Label() string { return t.format("%s %s") }

func (t Target) format(pair string) string {
	switch {
	case t.Branch == "":
		return fmt.Sprintf(pair, t.Kind, t.Name)
	case t.Name == "":
		return fmt.Sprintf(pair, t.Kind, t.Branch)
	}
	return fmt.Sprintf(pair+" of "+pair, t.Kind, t.Branch, "topic", t.Name)
}

// Flags returns the flags that name the target in a command.
func (t Target) Flags() string {
	switch {
	case t.Branch == "":
		return "--" + escape.Shell(t.Kind) + " " + escape.Shell(t.Name)
	case t.Name == "":
		return "--branch " + escape.Shell(t.Branch)
	}
	return "--topic " + escape.Shell(t.Name) + " --branch " + escape.Shell(t.Branch)
}

// Validate returns a [Refusal] for what no relay would obey.
func (t Target) Validate() error {
	_, marked := naming.CutBranch(t.Name)
	ofBranch := t.Kind == storeapi.ControlBranch
	switch {
	case ofBranch != (t.Branch != ""), !ofBranch && (t.Kind != "topic" && t.Kind != "destination" || t.Name == ""):
		return Refuse(`"postrider status" lists the topics, and what is paused`, "needs --topic or --destination, one of them, or --branch")
	case t.Kind != "destination" && strings.Contains(t.Name, "*"):
		return Refuse("name each topic by itself", "topics are not paused by a pattern")
	case t.Kind != "destination" && marked != "":
		return Refuse("name the topic with --topic, and its branch with --branch", "the name of the topic has the mark of a copy")
	}
	return checkText(t.Kind, Printable(t).StoredName(), 1024)
}

// Pauses returns the controls that pause something for the current release.
func Pauses(controls []storeapi.Control) []storeapi.Control {
	return slices.DeleteFunc(slices.Clone(controls), storeapi.Control.IsRecord)
}

// Pause makes every relay leave the events of a target waiting, from its next fetch on, which
// a [Confirmation] waits for. changed is false if it was paused already; the first reason then stands.
func (j Journal) Pause(ctx context.Context, t Target, by Actor) (changed bool, err error) {
	return j.control(ctx, "pause", t, by, j.writer.Pause)
}

// Resume ends a pause, an operator's or a relay's. changed is false if there was none.
func (j Journal) Resume(ctx context.Context, t Target, by Actor) (changed bool, err error) {
	return j.control(ctx, "resume", t, by, j.writer.Resume)
}

func (j Journal) control(ctx context.Context, action string, t Target, by Actor, change func(context.Context, Target, Actor) (bool, error)) (changed bool, err error) {
	if err := t.Validate(); err != nil {
		return false, err
	}
	if err := j.admit(ctx, by); err != nil {
		return false, err
	}
	if changed, err = change(ctx, t, by); err != nil {
		return false, fmt.Errorf("%s %s: %w", action, t, err)
	}
	return changed, nil
}
