//go:build unix

package sdkjava

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

const firstEventHandled = "handled order.placed: {\"total\":42}\n"

func TestFirstEvent_Java(t *testing.T) {
	t.Parallel()
	source, err := filepath.Abs("../../../sdk/java/postrider/src/test/java/io/github/postrider/example/FirstEvent.java")
	testutil.Must(t, err)
	args := withSQLite(t, springArguments(t, "service", `\.jar$`), source)
	app := startFirstEvent(t, t.TempDir(), args)
	app.pressEnter(t)
}

func TestFirstEvent_SpringAndItsRelayEndTogether(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	args := withSQLite(t, springArguments(t, "service", mongoLibraries), "io.github.postrider.first.Shop")
	dir := t.TempDir()
	properties := guideBlock(t, "spring.md", "Your first event", "properties")
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "application.properties"), []byte(properties), 0o600))
	app := startFirstEvent(t, dir, args)
	testutil.Must(t, app.cmd.Process.Kill())
	app.awaitRelayExit(t)
}

// withSQLite adds SQLite's driver to the class path, which is the last of the JVM's arguments, and then main.
func withSQLite(t *testing.T, args []string, main string) []string {
	t.Helper()
	version := sqliteVersion(t)
	jar := filepath.Join(resolved(t), "org/xerial/sqlite-jdbc", version, "sqlite-jdbc-"+version+".jar")
	args[len(args)-1] += string(filepath.ListSeparator) + jar
	return append(args, main)
}

// firstEventApp is the running application with which a guide begins.
type firstEventApp struct {
	cmd      *exec.Cmd
	input    *os.File
	exitFile string // receives the relay's exit status
}

// startFirstEvent creates the tables in dir, starts Java there, and waits until the event is handled.
func startFirstEvent(t *testing.T, dir string, args []string) *firstEventApp {
	t.Helper()
	command, bin := testenv.Command(t), t.TempDir()
	run(t, dir, nil, command, strings.Fields(firstMigration)[1:]...)

	// Only the JVM could wait for the relay, so a script in its place records how it ends.
	app := &firstEventApp{cmd: exec.CommandContext(t.Context(), "java", args...), exitFile: filepath.Join(bin, "exit")}
	wrapper := fmt.Sprintf("#!/bin/sh\n%q \"$@\"\necho $? >%q\n", command, app.exitFile)
	testutil.Must(t, os.WriteFile(filepath.Join(bin, "postrider"), []byte(wrapper), 0o700))

	stdin, input, err := os.Pipe()
	testutil.Must(t, err)
	var output testutil.Buffer
	app.input = input
	app.cmd.Dir, app.cmd.Stdin, app.cmd.Stdout, app.cmd.Stderr = dir, stdin, &output, &output
	app.cmd.Env = append(os.Environ(), "PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	testutil.Must(t, app.cmd.Start())
	t.Cleanup(func() {
		_, _, _ = stdin.Close(), input.Close(), app.cmd.Wait()
		t.Logf("the application printed:\n%s", &output)
	})
	testutil.Within(t, 3*time.Minute, "the event is handled", func() bool {
		return strings.Contains(output.String(), firstEventHandled)
	})
	return app
}

// pressEnter requires the application and its relay to end without an error.
func (a *firstEventApp) pressEnter(t *testing.T) {
	t.Helper()
	_, err := a.input.WriteString("\n")
	testutil.Must(t, err)
	a.awaitRelayExit(t)
	testutil.Must(t, a.cmd.Wait())
}

func (a *firstEventApp) awaitRelayExit(t *testing.T) {
	t.Helper()
	var status []byte
	testutil.Within(t, 2*time.Minute, "the relay ends", func() bool {
		status, _ = os.ReadFile(a.exitFile)
		return len(status) > 0
	})
	if string(status) != "0\n" {
		t.Errorf("the relay exited with status %s", status)
	}
}
