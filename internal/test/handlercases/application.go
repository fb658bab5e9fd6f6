//go:build unix

package handlercases

import (
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
)

// application is a library's program under a supervisor. It is safe for concurrent use.
type application struct {
	t      *testing.T
	dir    string
	args   []string
	output testutil.Buffer

	mu     sync.Mutex
	cmd    *exec.Cmd
	exited chan struct{}
	since  int // where the output of the latest run begins
}

func (a *application) start() {
	a.mu.Lock()
	defer a.mu.Unlock()
	cmd, exited := exec.Command(a.args[0], a.args[1:]...), make(chan struct{})
	cmd.Dir, cmd.Stdout, cmd.Stderr = a.dir, &a.output, &a.output
	a.since = len(a.output.String())
	testutil.Must(a.t, cmd.Start())
	a.cmd, a.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // it is killed
		close(exited)
	}()
}

func (a *application) latestOutput() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.output.String()[a.since:]
}

func (a *application) hasExited() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case <-a.exited:
		return true
	default:
		return false
	}
}

// kill ends the application. With withRelay, its child ends first, and so records nothing.
func (a *application) kill(withRelay bool) {
	if a.hasExited() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if withRelay {
		_ = a.cmd.Process.Signal(syscall.SIGSTOP) // or it would restart the relay
		a.killChildren()
	}
	_ = a.cmd.Process.Kill()
	<-a.exited
}

func (a *application) killRelay() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.killChildren()
}

func (a *application) killChildren() {
	children, _ := exec.Command("pgrep", "-P", strconv.Itoa(a.cmd.Process.Pid)).Output() // it fails if there is none
	for child := range strings.FieldsSeq(string(children)) {
		if pid, err := strconv.Atoi(child); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
