package setup

import (
	"fmt"
	"strconv"
	"strings"
)

// fileFormat is no Go template, because a program that can execute one must keep every exported
// method of its types, which makes the command much larger.
const fileFormat = `# Postrider's configuration. It contains no password.
#
#   postrider config check    checks this file
#   postrider config print    shows every setting, including the defaults

# The databases whose outboxes the relay reads.
databases:
  - name: default%s
    # How long delivered events are kept, for "postrider tail" and "postrider replay".
    retention: 24h

# The message brokers that the relay publishes to. You need none if your application starts
# the relay with a handler, from the library for Go, Python, Node.js or Java.
brokers:
  - name: default%s

# Without routes, each event goes to the destination that has the name of its topic.
# With routes, the first matching route wins, and an event that matches none stays pending.
# A route with "branches" sends each event to several places.
# By default, a rejected event is retried without limit, while later events of its key wait.
# After "max_attempts", "on_failure" applies: "dead_letter" sets the event aside so that its
# key continues, and "block" keeps the key waiting for an operator.
# routes:
#   - topic: "orders.*"
#     destination: "shop.{topic}"
#     max_attempts: 20
#     on_failure: dead_letter
#   - topic: "*"

# The relay serves its web page, health checks and metrics at this address.
# admin:
#   listen: 127.0.0.1:9464

# log:
#   level: info
#   format: text
`

// Render returns the file as commented YAML.
func (f File) Render() []byte {
	database, broker := f.Database.render(), f.Broker.render()
	if f.Schema != "" {
		database += `
    # The schema of Postrider's tables.
    schema: ` + quote(f.Schema)
	}
	if f.Table != "" {
		database += `
    # The name of the outbox table.
    table: ` + quote(f.Table)
	}
	database += `
    # The names of Postrider's tables begin with this prefix.
    prefix: ` + quote(f.Prefix)
	switch {
	case f.CreateStream:
		broker += `
    options:
      # The relay creates a JetStream stream for a topic that no stream captures.
      create_stream: true`
	case f.NATS:
		broker += `
    # Enable this option to let the relay create the JetStream streams that are missing.
    # options:
    #   create_stream: true`
	}
	return fmt.Appendf(nil, fileFormat, database, broker)
}

func (e Endpoint) render() string {
	switch {
	case e.File != "":
		return `
    # The file that holds the URL. It is read again for each new connection.
    url_file: ` + quote(e.File)
	case e.Variable != "":
		return `
    # The URL contains a secret, so it comes from an environment variable.
    # To read it from a file instead, replace this line with "url_file: PATH".
    url: ${` + e.Variable + "}"
	}
	return "\n    url: " + quote(e.URL)
}

// quote relies on YAML's double-quoted strings having all of Go's escapes. $${ keeps ${ from
// naming a variable.
func quote(text string) string { return strconv.Quote(strings.ReplaceAll(text, "${", "$${")) }
