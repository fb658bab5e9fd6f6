// Command postrider relays the events of a transactional outbox to a message
// broker, and shows what it does.
//
// The subcommands are in internal/cli. The databases and brokers are listed in
// internal/plugins, and internal/config reads the configuration.
package main

import (
	"os"

	"github.com/postrider/postrider/cmd/postrider/internal/cli"
)

// release is set by the release build with -ldflags "-X main.release=v1.2.3".
var release = "devel"

// commit is set with -ldflags "-X main.commit=HASH" by a build that has no checkout.
var commit = ""

func main() { os.Exit(cli.Main(release, commit)) }
