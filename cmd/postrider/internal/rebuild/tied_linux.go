package rebuild

import (
	"os/exec"
	"runtime"
	"syscall"
)

// runTied runs a command that ends with this process, also after SIGKILL.
func runTied(cmd *exec.Cmd) error {
	runtime.LockOSThread() // the signal follows the end of the thread that has started the command
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}
