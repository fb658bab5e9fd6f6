package redelivery

import (
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/postrider/postrider/internal/contract/errclass"
)

const (
	// RabbitMQArgument is the argument of a quorum queue that sets its limit.
	RabbitMQArgument = "x-delivery-limit"
	// Unlimited is never reached in practice. RabbitMQ 4 also accepts -1, but RabbitMQ 3 takes -1 as a
	// limit and drops a message the first time that it is requeued. A cluster has nodes of both
	// versions during an upgrade.
	Unlimited = math.MaxInt32
	// outOfReach is the lowest limit that counts as none.
	outOfReach = 1_000_000
)

// RabbitMQ is the limit of a quorum queue since RabbitMQ 4.
var RabbitMQ = Limit{Default: 20, Remedy: `give the queue a policy with "delivery-limit": -1`}

// CheckQuorumQueue refuses a quorum queue that drops messages. argument is the queue's
// x-delivery-limit or nil, and hasDefault says that the server is RabbitMQ 4 or later.
func CheckQuorumQueue(argument any, hasDefault bool) error {
	redeclare := fmt.Sprintf("once the queue is empty, delete it and declare it with %s: %d", RabbitMQArgument, Unlimited)
	limit, _ := strconv.ParseInt(fmt.Sprint(argument), 10, 64) // it can be of any integer type
	switch {
	case argument == nil && !hasDefault, limit >= outOfReach, limit < 0 && hasDefault:
		return nil
	case argument == nil:
		return errclass.Hint(errors.New("it has RabbitMQ's default delivery limit, so the server would drop messages after 20 restarts or broken connections"),
			RabbitMQ.Hint()+"; or "+redeclare)
	}
	return errclass.Hint(fmt.Errorf("it has a delivery limit of %d, so the server would drop messages after restarts or broken connections", limit), redeclare)
}

// RefuseUnordered returns the error for a queue without a single active consumer. It includes limit,
// which is nil or the error of [CheckQuorumQueue], so that one change of the queue answers both.
func RefuseUnordered(limit error) error {
	const (
		unordered = "it has no single active consumer, so several processes would break the order of keys"
		shared    = "Shared (shared=true)"
		replace   = "deleting the queue deletes its messages, so pause the relays and empty it with one process that has %s; " +
			"then delete it, and declare it with %s and its bindings; or, if order does not matter, %s"
	)
	arguments := "x-single-active-consumer: true"
	if limit == nil {
		return errclass.Hint(errors.New(unordered), fmt.Sprintf(replace, shared, arguments, "set "+shared))
	}
	arguments += fmt.Sprintf(", %s: %d", RabbitMQArgument, Unlimited)
	return errclass.Hint(errors.New(unordered+"; and "+limit.Error()),
		fmt.Sprintf(replace, shared+" and "+Option, arguments, "set "+shared+", and "+errclass.HintOf(limit)))
}
