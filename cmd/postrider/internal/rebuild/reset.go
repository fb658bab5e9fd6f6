package rebuild

import (
	"context"
	"io"
	"os/exec"
	"runtime"
)

// ShellReset returns a reset that runs a shell command. It fails at once if there is no shell, which
// the command "true" does not need.
func ShellReset(command string, env []string, stdout, stderr io.Writer) (func(context.Context) error, error) {
	if command == "true" {
		return func(context.Context) error { return nil }, nil
	}
	shell, option := "sh", "-c"
	if runtime.GOOS == "windows" {
		shell, option = "cmd", "/c"
	}
	if _, err := exec.LookPath(shell); err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, shell, option, command)
		cmd.Env, cmd.Stdout, cmd.Stderr = env, stdout, stderr
		return runTied(cmd)
	}, nil
}
