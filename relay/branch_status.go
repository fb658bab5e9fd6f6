package relay

import (
	"fmt"
	"log/slog"
	"slices"
)

// This file has the forms in which people see branches. None shows the stored topic of a copy.

// DropCount is how many events of a topic were dropped. Branch is empty if their route did that.
type DropCount struct {
	Topic  string `json:"topic"`
	Branch string `json:"branch,omitempty"`
	Count  int64  `json:"count"`
}

// BranchWait is a reason for which events wait after the branches of their topic have changed.
type BranchWait struct {
	Topic string `json:"topic"`
	// Branch is the former branch whose copies wait. It is empty if the topic waits for another relay.
	Branch string `json:"branch,omitempty"`
	// NoRoute says that no route delivers those copies, so that they wait for an operator.
	NoRoute bool `json:"no_route,omitempty"`
	// HoldsTopic says that the topic's new events wait too.
	HoldsTopic bool   `json:"holds_topic,omitempty"`
	Problem    string `json:"problem"`
	Hint       string `json:"hint,omitempty"`
}

// MissingBranch describes the copies that wait for a branch which no route has, with the remedies.
func MissingBranch(topic, branch string) Finding {
	return Finding{
		Problem: fmt.Sprintf("events of topic %q wait for the branch %q, which no route has", topic, branch),
		Hint: fmt.Sprintf(`bring the branch back (with "retired: true" it takes no new events), give its successor "formerly: %s", `+
			`or remove the events with "postrider cancel --branch %[1]s"`, branch),
	}
}

// WithBranches returns the report with each topic as it was written. A store lists the copies of a
// branch under their [CopyTopic].
func (r Report) WithBranches() Report {
	r.Topics = slices.Clone(r.Topics)
	for i, t := range r.Topics {
		if t.Branch == "" {
			r.Topics[i].Topic, r.Topics[i].Branch = CutBranch(t.Topic)
		}
	}
	return r
}

// topicLabel names a stored topic in a message.
func topicLabel(stored string) string {
	switch topic, branch := CutBranch(stored); {
	case branch == "":
		return "topic " + topic
	case topic == "" || topic == EverySchema:
		return "branch " + branch
	default:
		return "branch " + branch + " of topic " + topic
	}
}

// topicAttr names a stored topic in a log line.
func topicAttr(stored string) slog.Attr {
	topic, branch := CutBranch(stored)
	if branch == "" {
		return slog.String("topic", topic)
	}
	return slog.Group("", "topic", topic, "branch", branch)
}

// branchAttr is empty without a branch, and handlers then omit it.
func branchAttr(branch string) slog.Attr {
	if branch == "" {
		return slog.Attr{}
	}
	return slog.String("branch", branch)
}
