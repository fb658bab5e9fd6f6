package servicebustest

import (
	"crypto/rand"
	"slices"
	"time"

	"github.com/Azure/go-amqp"
)

type queue struct {
	sessions bool
	entries  []*entry
	seen     map[any]bool     // message ids
	locks    map[string]*link // by session id
}

// entry is a stored message.
type entry struct {
	message  *amqp.Message
	session  string
	sequence int64
	failures uint32
	holder   *link
	token    amqp.UUID
	until    time.Time
}

func (e *entry) snapshot() *amqp.Message {
	m := *e.message
	m.Header = &amqp.MessageHeader{Durable: m.Header != nil && m.Header.Durable, DeliveryCount: e.failures}
	m.Annotations = amqp.Annotations{"x-opt-sequence-number": e.sequence, "x-opt-locked-until": e.until}
	return &m
}

// store returns the outcome of a message, or nil for none.
func (l *link) store(m *amqp.Message) value {
	s, q := l.conn.server, l.queue
	reject := func(condition amqp.ErrCond, text string) value { return composite(rejected, failure(condition, text)) }
	id, _ := m.Properties.MessageID.(string)
	e := &entry{message: m}
	if m.Properties.GroupID != nil {
		e.session = *m.Properties.GroupID
	}
	switch a := s.intercept("send", m); {
	case a == nil:
	case a.Silent:
		return nil
	case a.Released:
		return composite(released)
	case a.Modified:
		return composite(modified, true)
	case a.Detach:
		l.detach(failure(a.Condition, "as the test ordered"))
		return nil
	default:
		return reject(a.Condition, "as the test ordered")
	}
	switch {
	case len(id) > 128 || len(e.session) > 128:
		return reject("com.microsoft:argument-out-of-range", "an id is too long")
	case q.sessions && e.session == "":
		return reject(amqp.ErrCondNotAllowed, "the session id is missing")
	case !q.seen[id]:
		s.sequence++
		e.sequence, q.seen[id], q.entries = s.sequence, true, append(q.entries, e)
	}
	return composite(accepted)
}

// dispatch gives free sessions to the links that wait for one, and messages to links with credit.
func (s *Server) dispatch() {
	for _, l := range s.links {
		if !l.outgoing || l.queue == nil || l.credit == 0 && l.waitsUntil.IsZero() {
			continue
		}
		for _, e := range l.queue.entries {
			if !l.waitsUntil.IsZero() && l.queue.locks[e.session] == nil {
				l.lockSession(e.session)
			}
			if l.credit > 0 && e.holder == nil && (!l.queue.sessions || e.session == l.session) {
				l.deliver(e)
			}
		}
	}
}

func (l *link) lockSession(id string) {
	l.session, l.waitsUntil, l.until, l.queue.locks[id] = id, time.Time{}, time.Now().Add(l.conn.server.cfg.Lock), l
	filter := slices.Concat(value{0}, encode(uint64(0x137000000C)), encode(id))
	ticks := l.until.UnixNano()/100 + 621355968000000000
	l.accept(
		composite(source, l.address, nil, nil, nil, nil, nil, nil, dictionary(amqp.Symbol("com.microsoft:session-filter"), filter)),
		dictionary(amqp.Symbol("com.microsoft:locked-until-utc"), ticks),
	)
}

func (l *link) unlockSession(expired bool) {
	if l.session == "" {
		return
	}
	for _, e := range l.unsettled {
		if e.holder = nil; expired {
			e.failures++
		}
	}
	delete(l.queue.locks, l.session)
	l.session = ""
}

func (l *link) deliver(e *entry) {
	_, _ = rand.Read(e.token[:]) // it never fails
	e.holder, e.until = l, time.Now().Add(l.conn.server.cfg.Lock)
	tag := slices.Clone(e.token[:]) // as .NET writes a GUID
	slices.Reverse(tag[:4])
	slices.Reverse(tag[4:6])
	slices.Reverse(tag[6:8])
	l.unsettled[l.send(e.snapshot(), tag, false)] = e
}

func (l *link) settle(id uint32, state value) {
	e := l.unsettled[id]
	delete(l.unsettled, id)
	switch outcome, _ := state.split(); {
	case e.holder != l:
		state = composite(rejected, failure("com.microsoft:message-lock-lost", "the lock has expired"))
	case outcome == accepted:
		l.queue.entries = slices.DeleteFunc(l.queue.entries, func(other *entry) bool { return other == e })
	case outcome == released:
		e.holder = nil
	default:
		e.holder = nil
		e.failures++
	}
	l.conn.write(l.channel, disposition, false, id, nil, true, state)
}

// expire ends the tokens, waits and locks whose time is over.
func (s *Server) expire() {
	now := time.Now()
	for _, l := range slices.Clone(s.links) {
		switch {
		case !l.waitsUntil.IsZero():
			if now.After(l.waitsUntil) {
				l.refuse("com.microsoft:timeout", "no session is free")
			}
		case l.address != "$cbs" && now.After(l.conn.claims[l.address]):
			l.detach(failure(amqp.ErrCondUnauthorizedAccess, "the token has expired"))
		case l.session != "" && now.After(l.until):
			cause := failure("com.microsoft:session-lock-lost", "the lock of the session "+l.session+" has expired")
			l.unlockSession(true)
			l.detach(cause)
		}
	}
	for _, q := range s.queues {
		for _, e := range q.entries {
			if !q.sessions && e.holder != nil && now.After(e.until) {
				e.holder = nil
				e.failures++
			}
		}
	}
}
