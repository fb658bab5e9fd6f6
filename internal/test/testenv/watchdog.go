//go:build unix

package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"sync"
)

// watchdogScript outlives the test binary. It waits in cat until the last holder of the pipe's other
// end, the test binary, is gone, and then ends that binary's servers. Those that the whole run shares
// are ended when the run's script is gone, whose process id is in the folder $2.
//
// Every server named in a pid file is woken (it may be paused) and asked to stop at once with SIGQUIT,
// on which PostgreSQL also frees its shared memory; whoever is left after five seconds is killed.
const watchdogScript = `trap '' HUP INT TERM QUIT
cat >/dev/null
end_unshared() {
  pids=$(for d in "$1"/*; do [ -e "$d/shared" ] || cat "$d/pid"; done)
  for p in $pids; do kill -CONT $p; kill -QUIT $p; done
  for i in 1 2 3 4 5 6 7 8 9 10; do
    left=; for p in $pids; do kill -0 $p && left="$left $p"; done
    [ -z "$left" ] && break
    sleep 0.5
  done
  for p in $left; do kill -KILL $p; done
  for d in "$1"/*; do [ -e "$d/shared" ] || rm -rf "$d"; done
}
end_unshared "$1"
if ls "$1"/*/shared; then
  run=$(cat "$2/pid")
  while [ -d "$2" ] && kill -0 "$run"; do sleep 1; done
  rm "$1"/*/shared
  end_unshared "$1"
fi
rm -rf "$1" || { sleep 1; rm -rf "$1"; }
`

// leash keeps the pipe's write end reachable: a collected *os.File would close
// it and let the watchdog loose on a live test.
var leash struct {
	sync.Mutex
	files []*os.File
}

func startWatchdog(dir string) error {
	read, write, err := os.Pipe() // close-on-exec: no server holds the write end
	if err != nil {
		return err
	}
	cmd := exec.Command("/bin/sh", "-c", watchdogScript, "postrider-test-watchdog", dir, os.Getenv("POSTRIDER_TEST_RUN"))
	cmd.Dir = "/"
	cmd.Stdin = read
	detach(cmd, account{})
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("watchdog: %w", err)
	}
	leash.Lock()
	leash.files = append(leash.files, write)
	leash.Unlock()
	return read.Close()
}
