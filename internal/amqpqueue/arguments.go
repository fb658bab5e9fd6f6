package amqpqueue

import (
	"math"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	deliveryLimitArg = "x-delivery-limit"
	// noDeliveryLimit is never reached in practice. RabbitMQ 4 also accepts -1, but
	// RabbitMQ 3 takes -1 as a limit and drops a message the first time that it is requeued.
	// A cluster has nodes of both versions during an upgrade.
	noDeliveryLimit = int32(math.MaxInt32)
)

// Arguments returns the arguments for a new queue of a type ("quorum" or "classic").
// server are the properties that the server announced for the connection.
//
// Since RabbitMQ 4 a quorum queue drops a message after 20 deliveries by default, and
// every restart of a consumer counts as a delivery of all its unacknowledged messages.
// The arguments lift that limit. RabbitMQ 3 has no default limit and does not get the
// argument, because every other client that declares the queue would have to repeat it.
func Arguments(server amqp.Table, queueType string) amqp.Table {
	arguments := amqp.Table{amqp.QueueTypeArg: queueType}
	if version, _ := server["version"].(string); queueType == amqp.QueueTypeQuorum && !strings.HasPrefix(version, "3.") {
		arguments[deliveryLimitArg] = noDeliveryLimit
	}
	return arguments
}
