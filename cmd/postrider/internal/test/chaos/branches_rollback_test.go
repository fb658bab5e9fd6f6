//go:build linux

package chaos

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

const withSpare = "branches: [{name: stream}, {name: hook, broker: hook}, {name: spare, drop: true}]"

// operate runs an operator's command of a program, and returns its output and whether it has succeeded.
func (d *deployment) operate(program string, args ...string) (said string, ok bool) {
	out, err := exec.CommandContext(d.Context(), program, append(args, "--config", d.pods[0].config)...).CombinedOutput()
	return string(out), err == nil
}

func (d *deployment) awaitSaying(want, program string, args ...string) (ok bool) {
	d.until(args[0]+" says: "+want, func() bool {
		var said string
		said, ok = d.operate(program, args...)
		return strings.Contains(said, want)
	})
	return ok
}

// The last release retires a branch against its relays. After the upgrade that still holds, and is
// reported. Then a rollback returns to that release, with a file that lacks the branch.
func TestRollout_WithARetirementOfTheLastReleaseAndBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released, current := testenv.ReleasedCommand(t, lastRelease), testenv.Command(t)
	eachStore(t, rolloutPlan, func(s *stage) {
		d := newDeployment(s, revision{released, withSpare})
		stop := s.write(s.plan.writers)
		s.flow(50)
		d.awaitSaying("is now retired", released, "retire", "--branch", "spare")
		d.roll(revision{route: withSpare})
		if d.awaitSaying("--undo", current, "status") {
			s.Error("status succeeds while events skip a branch")
		}
		d.awaitSaying("is now active", current, "retire", "--branch", "spare", "--undo")

		old := d.start(revision{released, withHook})
		d.awaitSaying("stands by, and is not ready", current, "status")
		d.awaitSaying("free to be left out", current, "retire", "--all")
		d.until("the release is ready", old.ready)
		d.stop(d.pods[0])
		d.stop(d.pods[1])
		s.goesOn("the webhook", s.hook.read, 50)
		d.awaitSaying("no selected topic has", released, "retire", "--branch", "spare", "--dry-run")
		d.operate(released, "cancel", "--branch", "spare", "--yes") // it fails if no copy is left
		d.operate(released, "dead", "discard", "--branch", "spare", "--yes")
		d.awaitSaying("selected", released, "prune", "--branch", "spare", "--until", "0s", "--yes") // the round counts two copies of each event
		s.finish(stop)
	})
}
