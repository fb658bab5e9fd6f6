package advice

import (
	"fmt"
	"strings"

	"github.com/postrider/postrider/relay/driver"
)

// LackedBranches is for all branches that a topic's record has and a relay's routes lack. Only the
// operator knows which of them sent to the destination of a new route.
func LackedBranches(topic string, branches []string) string {
	retire := retireCommand(topic, branches) + " --rollback"
	if len(branches) == 1 {
		return fmt.Sprintf(`bring the branch back; or %s; or end it with "%s", after which routes without it make no copies for it`, takeOver(branches[0]), retire)
	}
	return fmt.Sprintf(`bring the branches back; or, if a new branch or a plain route sends to the destination of one of them, `+
		`give that "formerly: NAME" with that one's name; or end them with "%s", after which routes without them make no copies for them`, retire)
}

func takeOver(branch string) string {
	return fmt.Sprintf(`give the route or branch that sends to its destination "formerly: %s"`, branch)
}

// UndoRetirement is for all branches of a topic that an operator has retired against the routes. If they
// came back one by one, the others would miss the events that wait.
func UndoRetirement(topic string, branches []string) string {
	return fmt.Sprintf(`run "%s --undo" to send new events there again; if the retirement is intended, put "retired: true" into the routes too`,
		retireCommand(topic, branches))
}

func retireCommand(topic string, branches []string) string {
	var command strings.Builder
	command.WriteString("postrider retire" + option("topic", topic))
	for _, branch := range branches {
		command.WriteString(option("branch", branch))
	}
	return command.String()
}

// StrandedCopies is for copies whose branch no route has.
func StrandedCopies(topic, branch string) string {
	return fmt.Sprintf(`bring the branch back (with "retired: true" it takes no new events), or %s; only if nothing sends there any more, run "%s" (%s)`,
		takeOver(branch), cancelCommand(topic, branch), cancelled)
}

// RemovedBroker is for a reload that would leave a branch's copies without their broker.
func RemovedBroker(branch string) string {
	return "keep the broker until they are delivered, or " + takeOver(branch)
}

// FormerBranch is for copies that an operator wants to send again after their branch has ended.
func FormerBranch(branch string) string { return "to deliver them, " + takeOver(branch) }

// These name no branch.
const (
	// ListBranches is for a retirement that has selected nothing.
	ListBranches = `"postrider retire --all --dry-run" lists the branches`
	// AllLackedBranches follows [LackedBranches] if further topics lack some.
	AllLackedBranches = `further topics lack branches too, and "postrider retire --all --rollback" ends all lacked branches in the same way`
	// UndoAllRetirements is [UndoRetirement] for branches that a relay does not list.
	UndoAllRetirements = `run "postrider retire --all --undo" to send new events there again; if a retirement is intended, put "retired: true" into the routes too`
	// UnknownSuccessor is for such copies if the command knows no routes.
	UnknownSuccessor = `use the relay's configuration; or, if a route has the branch under "formerly", select it with --branch`
	// Untaken is for an event that no branch takes.
	Untaken = `add a branch for it, and then retry the event; with "drop: true" on its route, no such event is ever sent`
	// AllRetired is for a route whose branches are all retired.
	AllRetired = "keep one, or set drop: true if no new event is to be sent"
	// DropSlowHandler follows the remedies for a handler that holds up the other handlers of a consumer.
	DropSlowHandler = `To go on without it, give its branch "drop: true". It then misses its events, unless you replay them within the retention, which sends them out of order.`
	// SecondWorker is for processes that try to divide the topics of one outbox.
	SecondWorker = "a second kind of worker needs an outbox with its own prefix (see docs/guides/workers.md)"
)

// MissingBranch describes the copies that wait for a branch which no route has, with the remedies.
func MissingBranch(topic, branch string) driver.Finding {
	return driver.Finding{
		Problem: fmt.Sprintf("events of topic %q wait for the branch %q, which no route has", topic, branch),
		Hint:    StrandedCopies(topic, branch),
	}
}
