//go:build linux

package languages

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

// program is a process that the test kills and starts again. It must not end by itself.
type program struct {
	t         *testing.T
	env, args []string
	output    testutil.Buffer
	cmd       *exec.Cmd
}

func startProgram(t *testing.T, env []string, args ...string) *program {
	t.Helper()
	p := &program{t: t, env: env, args: args}
	p.Start()
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			output := p.output.String()
			t.Logf("%.80q:\n%s", args, output[max(0, len(output)-4000):])
		}
	})
	return p
}

func (p *program) Start() {
	p.t.Helper()
	cmd := exec.Command(p.args[0], p.args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), p.env...), &p.output, &p.output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // also if the test binary is killed
	started := func() int { return strings.Count(p.output.String(), "consumer started") }
	before := started()
	testutil.Must(p.t, cmd.Start())
	p.cmd = cmd
	if slices.Contains(p.args, "--migrate") { // the migration fails if the database is killed meanwhile
		testutil.Eventually(p.t, "the consumer has migrated its tables", func() bool { return started() > before })
	}
}

func (p *program) Kill() {
	p.t.Helper()
	_ = p.cmd.Process.Kill() // the state below says whether it was still running
	if err := p.cmd.Wait(); p.cmd.ProcessState.Exited() {
		p.t.Errorf("%.80q ended by itself: %v", p.args, err)
	}
}
