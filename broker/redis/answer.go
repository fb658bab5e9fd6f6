package redis

import (
	"context"
	"errors"
	"fmt"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
)

// outcome turns the answer to an event's command into the event's outcome.
func (b *Broker) outcome(ctx context.Context, l *link, e *relay.Event, err error) error {
	if err == nil {
		return nil
	}
	answer, ok := errors.AsType[goredis.Error](err)
	if !ok {
		return b.noAnswer(ctx, l, e, err)
	}
	if addr, ok := goredis.IsMovedError(err); ok {
		return redirect{addr: l.sibling(addr)}
	}
	if addr, ok := goredis.IsAskError(err); ok {
		return redirect{addr: l.sibling(addr), asking: true}
	}
	code, _, _ := strings.Cut(answer.Error(), " ")
	if code == "READONLY" || code == "UNBLOCKED" {
		// The master has become a replica. The next call looks for the new one.
		b.lost(ctx, l.addr)
		l.dead.Store(true)
	}
	err = fmt.Errorf("publish to redis, topic %q: refused: %s", e.Topic, reason(answer))
	if tooLarge(answer.Error()) {
		return errclass.TooLarge(relay.Permanent(relay.Hint(err, "lower max_event_bytes to proto-max-bulk-len of the server, or make the event smaller")))
	}
	if hint := refusalHint(answer.Error()); hint != "" {
		return relay.Unavailable(relay.Hint(err, hint))
	}
	return err // unknown to us, so never counted against the event
}

// refusals are the answers that speak of the server, the user or the stream, by
// their first word, with what to do about them. None of them is the event's
// fault. Each is therefore an outage, during which events wait and use no attempts.
var refusals = map[string]string{
	"OOM":         "raise maxmemory, or trim streams that have been read",
	"READONLY":    "the server is a replica: name the master in the broker's URL, all servers, or sentinel_master",
	"NOREPLICAS":  "the server has fewer replicas than min-replicas-to-write",
	"LOADING":     "the server is reading its data after a start; wait",
	"MISCONF":     "the server cannot write to its disk: see its log",
	"MASTERDOWN":  "the server is a replica without a master",
	"CLUSTERDOWN": "the cluster is not complete: see CLUSTER INFO",
	"TRYAGAIN":    "a slot of the cluster is moving; wait",
	"BUSY":        "a script blocks the server; see SCRIPT KILL",
	"UNBLOCKED":   "the master became a replica while the relay waited for its replicas; the relay looks for the new master",
	"DENIED":      "the server is in protected mode: give it a password",
	"NOAUTH":      hintLogin,
	"WRONGPASS":   hintLogin,
	"NOPERM":      "allow the broker's user XADD on the topic's streams (+xadd ~stream), with wait_replicas also WAIT",
	"WRONGTYPE":   "the stream's name belongs to a key of another type: choose another destination, or remove the key",
}

// refusalHint says what to do about an answer that is not the event's fault. It
// returns "" for other answers.
func refusalHint(answer string) string {
	code, text, _ := strings.Cut(answer, " ")
	switch {
	case code == "NOPERM" && strings.Contains(text, "'info' command"):
		return "allow the broker's user INFO (+info) so that the server can be checked; delivery does not need it"
	case code != "ERR":
		return refusals[code]
	case strings.HasPrefix(text, "max number of clients"):
		return "raise maxclients of the server, or close idle clients"
	case strings.HasPrefix(text, "The stream has exhausted"):
		return "the stream has an entry with the highest possible id: choose another destination, or remove the stream"
	}
	return ""
}

const hintLogin = "check user and password of the broker's URL, or password_file"

// tooLarge knows the answers to a command that the server will never take. The
// first one is followed by the end of the connection.
func tooLarge(text string) bool {
	return strings.Contains(text, "invalid bulk length") || strings.Contains(text, "too large to be stored") ||
		strings.Contains(text, "exceeds maximum allowed size")
}

// reason is the server's text without the arguments that it may repeat: they
// hold the event.
func reason(answer goredis.Error) string {
	text, _, _ := strings.Cut(answer.Error(), ", with args")
	return text[:min(len(text), 200)]
}

// noAnswer is the outcome of an event whose command got none: the server may or
// may not have executed it.
func (b *Broker) noAnswer(ctx context.Context, l *link, e *relay.Event, err error) error {
	l.dead.Store(true)
	b.lost(ctx, l.addr)
	if isOtherServer(err) {
		_ = b.meet(ctx, l)
		return errOtherServer
	}
	if why := l.dialError(); why != nil { // the connection had ended before; nothing was sent
		return b.connectError(ctx, l, err)
	}
	if ctx.Err() != nil || b.links.closed() {
		return b.gaveUp(ctx, e, "no answer")
	}
	return fmt.Errorf("publish to redis, topic %q: connection lost before the answer: %w", e.Topic, err)
}

// unsent is the outcome of an event whose connection ended before its turn.
func (b *Broker) unsent(ctx context.Context, e *relay.Event) error {
	if ctx.Err() != nil || b.links.closed() {
		return b.gaveUp(ctx, e, "not sent")
	}
	return relay.Unavailable(fmt.Errorf("publish to redis, topic %q: not sent: connection lost", e.Topic))
}

// gaveUp is the outcome of an event that the end of the call, or of the broker,
// has cut off.
func (b *Broker) gaveUp(ctx context.Context, e *relay.Event, what string) error {
	if ctx.Err() == nil {
		return relay.Unavailable(errClosed)
	}
	return fmt.Errorf("publish to redis, topic %q: %s: %w", e.Topic, what, context.Cause(ctx))
}
