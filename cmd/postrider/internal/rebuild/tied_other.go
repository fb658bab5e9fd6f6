//go:build !linux

package rebuild

import "os/exec"

// runTied runs a command. Only Linux can end it with this process.
func runTied(cmd *exec.Cmd) error { return cmd.Run() }
