package nats

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It looks at the configured stream, at the streams that
// have acknowledged events, and at those that CheckDestination has found. It reports the
// settings with which such a stream loses events, and "postrider doctor" prints those findings.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer l.cutAfter(ctx)()
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	var found []relay.Finding
	err = b.withAPI(ctx, l, func(ctx context.Context, js jetstream.JetStream) (err error) {
		found, err = b.checkStreams(ctx, js)
		return err
	})
	switch {
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		return finding("JetStream is not enabled for the broker's account", "start nats-server with -js, or enable JetStream for the account"), nil
	case denied(err):
		return append(found, relay.Finding{
			Problem: "the broker's user may not use the JetStream API, so the durability and limits of its streams are unknown",
			Hint:    apiHint + "; publishing to an existing stream does not need it",
		}), nil
	case err != nil:
		return nil, relay.Unavailable(fmt.Errorf("ask nats for its streams: %w", err))
	}
	return found, nil
}

func (b *Broker) checkStreams(ctx context.Context, js jetstream.JetStream) (found []relay.Finding, _ error) {
	account, err := js.AccountInfo(ctx)
	if err != nil {
		return nil, err
	}
	if b.cfg.Stream.Name != "" {
		b.streams.add(b.cfg.Stream.Name)
	}
	var single []string
	for _, name := range b.streams.names() {
		s, err := js.Stream(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue
		}
		if err != nil {
			return append(found, unreplicated(single)...), err
		}
		found = slices.Concat(found, obstacle(account, s.CachedInfo(), ""), b.judge(s.CachedInfo()))
		if c := s.CachedInfo().Config; c.Storage == jetstream.FileStorage && c.Replicas < 2 {
			single = append(single, strconv.Quote(name))
		}
	}
	return append(found, unreplicated(single)...), nil
}

// unreplicated returns one finding for all streams that have a single copy on disk, because one
// setting of the server fixes them all.
func unreplicated(quotedNames []string) []relay.Finding {
	if len(quotedNames) == 0 {
		return nil
	}
	subject := "stream " + quotedNames[0] + " has"
	if len(quotedNames) > 1 {
		subject = "streams " + strings.Join(quotedNames, ", ") + " each have"
	}
	return finding(subject+" one copy, and the server syncs it to disk every 2 minutes unless told otherwise: a power failure loses accepted events",
		"set jetstream.sync_interval: always on the server, or use 3 replicas")
}

// obstacle says why a stream cannot accept another event, if it cannot. The subject may be
// empty. A limit of bytes counts as reached when a message of average size does not fit.
func obstacle(account *jetstream.AccountInfo, info *jetstream.StreamInfo, subject string) []relay.Finding {
	c, state := info.Config, info.State
	report := func(problem, hint string) []relay.Finding {
		return finding(fmt.Sprintf("stream %q %s", c.Name, problem), hint)
	}
	full := func(setting string, limit int64) []relay.Finding {
		return report(fmt.Sprintf("is full (%s is %d) and refuses events", setting, limit), "raise "+setting+" of the stream, or remove messages that were read")
	}
	const recordOverhead = 30 // bytes
	size := max(state.Bytes/max(state.Msgs, 1), recordOverhead)
	subjectFull := exceeds(state.Subjects[subject]+1, c.MaxMsgsPerSubject)
	switch {
	case info.Cluster != nil && info.Cluster.Leader == "":
		return report("has no leader", "start the servers that hold its replicas")
	case c.NoAck:
		return report("acknowledges nothing, so no event counts as delivered", "turn no_ack off")
	case c.Sealed:
		return report("is sealed and takes nothing", "publish to another stream")
	case accountFull(account, &c, size):
		return report("refuses events, because its account's storage is full", refusalHints[errAccountResources])
	case subjectFull && c.DiscardNewPerSubject:
		return full("max_msgs_per_subject", c.MaxMsgsPerSubject)
	case subjectFull, c.Discard == jetstream.DiscardOld: // an old message makes room
	case exceeds(state.Msgs+1, c.MaxMsgs):
		return full("max_msgs", c.MaxMsgs)
	case exceeds(state.Bytes+size, c.MaxBytes):
		return full("max_bytes", c.MaxBytes)
	}
	return nil
}

func accountFull(account *jetstream.AccountInfo, c *jetstream.StreamConfig, size uint64) bool {
	tier, scale := account.Tier, int64(1)
	if own, ok := account.Tiers[fmt.Sprint("R", c.Replicas)]; ok { // the limits of a tier are per replica
		tier, scale = own, int64(c.Replicas)
	}
	used, limit := tier.Store, tier.Limits.MaxStore
	if c.Storage == jetstream.MemoryStorage {
		used, limit = tier.Memory, tier.Limits.MaxMemory
	}
	return exceeds(used+size*uint64(c.Replicas), limit*scale)
}

func exceeds(n uint64, limit int64) bool { return limit > 0 && n > uint64(limit) }

// judge says where the accept of a stream is weaker than it looks.
func (b *Broker) judge(info *jetstream.StreamInfo) []relay.Finding {
	c := info.Config
	var found []relay.Finding
	add := func(hint, format string, args ...any) {
		found = append(found, relay.Finding{Problem: fmt.Sprintf("stream %q ", c.Name) + fmt.Sprintf(format, args...), Hint: hint})
	}
	if c.Storage == jetstream.MemoryStorage {
		add("use file storage", "keeps accepted events in memory only: they are lost with its servers")
	}
	if c.Retention == jetstream.InterestPolicy && info.State.Consumers == 0 && !b.cfg.AcceptDrops {
		found = append(found, noConsumer(c.Name))
	}
	if c.Discard == jetstream.DiscardOld && (c.MaxMsgs > 0 || c.MaxBytes > 0) {
		add("use discard: new, so that a full stream makes the relay wait", "discards its oldest events when it is full, read or not")
	}
	if w := c.Duplicates; w < b.cfg.RetryHorizon {
		add("raise duplicate_window", "knows dedup ids for %s, and an event may be sent again within %s: more duplicates for the consumers' inboxes",
			w.Round(time.Second), b.cfg.RetryHorizon)
	}
	return found
}

const (
	// reservedReply begins the reply subjects that the server keeps for itself.
	reservedReply = "_R_.postrider-doctor."
	// answerTime is how long an answer is waited for: there is none from a stream
	// without a leader.
	answerTime = 10 * time.Second
)

// CheckDestination implements [relay.DestinationChecker]. It reports what keeps the subject's
// stream from accepting an event. Later calls of Check report that stream's durability.
func (b *Broker) CheckDestination(ctx context.Context, subject string) ([]relay.Finding, error) {
	if err := checkSubject(subject, 0); err != nil {
		return finding(err.Error(), "correct the destination of the route"), nil
	}
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer l.cutAfter(ctx)()
	waiting, stop := context.WithTimeout(ctx, answerTime)
	defer stop()
	var found []relay.Finding
	lookup := b.withAPI(waiting, l, func(ctx context.Context, js jetstream.JetStream) (err error) {
		found, err = b.checkStreamOf(ctx, l, js, subject)
		return err
	})
	if len(found) > 0 {
		return found, nil
	}
	if b.createsByToken() && denied(lookup) {
		return finding("create_stream needs the JetStream API, which the broker's user may not use", apiHint), nil
	}
	if errors.Is(lookup, context.DeadlineExceeded) && ctx.Err() == nil {
		return finding("no answer from the stream", "look whether it has a leader"), nil
	}
	switch err := l.checkPermission(waiting, subject); {
	case denied(err):
		return finding("the broker's user may not publish there", "allow the user to publish the topic's subjects"), nil
	case err != nil:
		return nil, relay.Unavailable(fmt.Errorf("ask nats for a subject: %w", err))
	case lookup != nil:
		return nil, errors.ErrUnsupported // the stream may be missing or full
	}
	return nil, nil
}

func (b *Broker) createsByToken() bool { return b.cfg.CreateStream && len(b.cfg.Stream.Subjects) == 0 }

// checkStreamOf looks at the stream that takes a subject, or that would be created for it.
func (b *Broker) checkStreamOf(ctx context.Context, l *link, js jetstream.JetStream, subject string) ([]relay.Finding, error) {
	name, err := js.StreamNameBySubject(ctx, subject)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return b.checkMissingStream(ctx, l, js, subject)
	}
	if err != nil {
		return nil, err
	}
	b.streams.add(name)
	stream, err := js.Stream(ctx, name)
	if err != nil {
		return nil, err
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(subject))
	if err != nil {
		return nil, err
	}
	account, err := js.AccountInfo(ctx)
	if err != nil {
		return nil, err
	}
	return obstacle(account, info, subject), nil
}

// checkMissingStream judges a subject that no stream of the account lists.
func (b *Broker) checkMissingStream(ctx context.Context, l *link, js jetstream.JetStream, subject string) ([]relay.Finding, error) {
	if b.createsByToken() {
		return checkCreation(ctx, js, subject)
	}
	hint := "create a stream that does, or set create_stream: true"
	if b.cfg.CreateStream {
		hint = "add the subject to the stream and to the option subjects"
		_, err := js.Stream(ctx, b.cfg.Stream.Name)
		if errors.Is(err, jetstream.ErrStreamNotFound) && anyFilterTakes(b.cfg.Stream.Subjects, subject) {
			return nil, nil // a relay creates it
		}
	}
	if !l.reachesNoStream(ctx, subject) {
		return nil, errors.ErrUnsupported
	}
	return finding("no stream takes the subject", hint), nil
}

// filterTakes reports whether a subject with wildcards matches one without.
func filterTakes(filter, subject string) bool {
	for {
		wanted, filterRest, moreWanted := strings.Cut(filter, ".")
		token, subjectRest, moreTokens := strings.Cut(subject, ".")
		switch {
		case wanted == ">":
			return true
		case wanted != token && wanted != "*":
			return false
		case !moreWanted || !moreTokens:
			return moreWanted == moreTokens
		}
		filter, subject = filterRest, subjectRest
	}
}

// checkCreation reports a stream that has the name or a subject of the stream to be created.
func checkCreation(ctx context.Context, js jetstream.JetStream, subject string) ([]relay.Finding, error) {
	token, _, _ := strings.Cut(subject, ".")
	name := streamName(token)
	_, err := js.Stream(ctx, name)
	for _, wanted := range []string{token, token + ".>"} {
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			name, err = js.StreamNameBySubject(ctx, wanted)
		}
	}
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return finding(fmt.Sprintf("no stream takes the subject, and a new one would conflict with stream %q", name), "add the subject to that stream"), nil
}

// checkPermission finds out whether the user may publish on a subject, without a message reaching a
// stream or a subscriber. The server refuses every message with a reserved reply subject, but
// checks the permission first, and its refusal names the subject that was at fault.
//
// Message tracing and $SYS.REQ.USER.INFO need permissions that a restricted user lacks.
func (l *link) checkPermission(ctx context.Context, subject string) error {
	reply := reservedReply + rand.Text()
	return l.requests.run(ctx, func(ofSubject context.Context, announce func(string)) error {
		announce(subject)
		return l.requests.run(ofSubject, func(ofReply context.Context, announce func(string)) error {
			announce(reply)
			if err := l.nc.PublishRequest(subject, reply, nil); err != nil {
				return err
			}
			<-ofReply.Done()
			return ofSubject.Err()
		})
	})
}

func finding(problem, hint string) []relay.Finding {
	return []relay.Finding{{Problem: problem, Hint: hint}}
}
