//go:build unix

package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
)

// debianRabbitMQ is where Debian has the start script itself. The script on the PATH
// changes to a user and folder of its own.
const debianRabbitMQ = "/usr/lib/rabbitmq/bin/rabbitmq-server"

// rabbitmqPrograms are the programs of one installation of RabbitMQ.
type rabbitmqPrograms struct {
	server, erlCall string
	// env makes the start script find the installation's own Erlang.
	env []string
}

// findRabbitMQ looks for Debian's RabbitMQ, or for the RabbitMQ 4 that "make deps" installs.
func findRabbitMQ(version4 bool) (rabbitmqPrograms, error) {
	if !version4 {
		server, err := exec.LookPath(debianRabbitMQ)
		return rabbitmqPrograms{server: server, erlCall: "erl_call"}, err
	}
	for _, cache := range caches() {
		// "make deps" ends an installation by creating a file with the name of the version.
		complete, _ := filepath.Glob(filepath.Join(cache, "rabbitmq", "4.*", "4.*"))
		if len(complete) == 0 {
			continue
		}
		root := filepath.Dir(complete[len(complete)-1])
		return rabbitmqPrograms{
			server:  filepath.Join(root, "lib", "rabbitmq", "sbin", "rabbitmq-server"),
			erlCall: filepath.Join(root, "lib", "erlang", "bin", "erl_call"),
			env:     []string{"PATH=" + filepath.Join(root, "bin") + ":/usr/bin:/bin"},
		}, nil
	}
	return rabbitmqPrograms{}, os.ErrNotExist
}
