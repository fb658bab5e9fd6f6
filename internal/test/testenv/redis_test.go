//go:build unix

package testenv

import (
	"strings"
	"testing"
)

func TestStartRedis_KeepsDataOverCrashes(t *testing.T) {
	t.Parallel()
	r := StartRedis(t, RedisConfig{AppendOnly: true})
	for i, then := range []func(){func() { r.Kill(); r.Start() }, r.Restart, func() {}} {
		if got := r.Do(t, "INCR", "n"); got != int64(i+1) {
			t.Errorf("counted %v, want %d", got, i+1)
		}
		then()
	}
}

func TestStartRedis_AsksForLoginAndTLS(t *testing.T) {
	t.Parallel()
	r := StartRedis(t, RedisConfig{User: "u", Password: "pw", TLS: true, VerifyClients: true})
	if got := r.Do(t, "ACL", "WHOAMI"); got != "u" {
		t.Errorf("logged in as %v", got)
	}
	wrong := *r
	wrong.cfg.Password = "other"
	if _, err := wrong.do("PING"); err == nil {
		t.Error("connected with a wrong password")
	}
}

func TestRedis_ReplicaAndSentinel(t *testing.T) {
	t.Parallel()
	master := StartRedis(t, RedisConfig{})
	replica := master.Replica(t)
	sentinel := master.Sentinel(t)
	master.Do(t, "SET", "a", "1")
	if got := master.Do(t, "WAIT", 1, 60000); got != int64(1) {
		t.Fatalf("%v replicas have it", got)
	}
	master.Kill()
	sentinel.Failover(t, replica)
	if got := replica.Do(t, "GET", "a"); got != "1" {
		t.Errorf("new master has %v", got)
	}
}

func TestStartRedisCluster(t *testing.T) {
	t.Parallel()
	nodes := StartRedisCluster(t)
	moved := 0
	for _, n := range nodes {
		if _, err := n.do("SET", "a", "1"); err != nil && strings.HasPrefix(err.Error(), "MOVED") {
			moved++
		}
	}
	if moved != 2 {
		t.Errorf("%d of 3 nodes send elsewhere", moved)
	}
}
