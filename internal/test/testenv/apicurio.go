//go:build unix

package testenv

import (
	"fmt"
	"syscall"
	"testing"
	"time"
)

// ApicurioServer is a running schema registry. It forgets its schemas when it ends.
type ApicurioServer struct {
	server
	url string
}

// StartApicurio starts a registry for this test alone.
func StartApicurio(t testing.TB) *ApicurioServer {
	t.Helper()
	a, err := newApicurio(Cached(t, "apicurio/runner.jar"))
	if err != nil {
		t.Fatalf("private apicurio: %v", err)
	}
	a.adopt(t, nil)
	a.Start()
	return a
}

// URL is the base of its Confluent-compatible API.
func (a *ApicurioServer) URL() string { return a.url }

func newApicurio(jar string) (*ApicurioServer, error) {
	java, err := findBinary("java")
	if err != nil {
		return nil, err
	}
	dir, err := newDir("apicurio")
	if err != nil {
		return nil, err
	}
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	args := []string{
		java, "-Xrs", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", // with -Xrs, the watchdog's SIGQUIT ends the JVM
		"-Dquarkus.http.host=127.0.0.1", fmt.Sprint("-Dquarkus.http.port=", port), "-jar", jar,
	}
	a := &ApicurioServer{url: "http://" + loopback(port) + "/apis/ccompat/v6"}
	a.server = server{
		name: "apicurio", proc: &process{dir: dir, slow: 4 * time.Minute, args: args, asTester: true},
		ready: a.healthy, quit: syscall.SIGTERM, last: syscall.SIGKILL,
	}
	return a, nil
}

func (a *ApicurioServer) healthy() error {
	_, err := httpGet(a.url + "/subjects")
	return err
}
