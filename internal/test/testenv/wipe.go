//go:build unix

package testenv

import (
	"os"
	"path/filepath"
)

// Wipe removes the data of a stopped server, as a container without a volume loses it. Like the
// official image, the node keeps its cluster's id. It must be the only node.
func (k *KafkaServer) Wipe() {
	k.remove("data")
	k.check("configure", k.configure(1))
}

// Wipe removes the data of a stopped server.
func (n *NATSServer) Wipe() { n.remove("jetstream") }

// Wipe removes the data of a stopped server.
func (r *RedisServer) Wipe() { r.remove("dump.rdb", "appendonlydir") }

// Wipe removes the data of a stopped server.
func (r *RabbitMQServer) Wipe() { r.remove("data") }

// Wipe removes the data of a stopped server.
func (a *ArtemisServer) Wipe() { a.remove("bindings", "journal", "paging", "large") }

func (s *server) remove(names ...string) {
	s.private().Helper()
	for _, name := range names {
		s.check("wipe", os.RemoveAll(filepath.Join(s.proc.dir, name)))
	}
}
