package servicebustest

import (
	"bufio"
	"io"
	"net"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
)

// connection is one client. It answers with the client's own channel and handle numbers.
type connection struct {
	server *Server
	out    chan []byte
	// claims say until when each entity may be used.
	claims   map[string]time.Time
	received map[uint16]uint32 // transfer frames on each channel
	sent     map[uint16]uint32
}

// link is one end of a link. The server sends on it if outgoing is set.
type link struct {
	conn              *connection
	channel           uint16
	handle            uint32
	name              string
	address, replyTo  string
	outgoing          bool
	request           fields // the client's attach
	queue             *queue
	count, credit     uint32
	partial           []byte // of a message in several frames
	partialID         uint32
	unsettled         map[uint32]*entry
	session           string
	waitsUntil, until time.Time // for a free session, and of the session's lock
}

const window = uint32(1 << 20)

func (s *Server) serve(socket net.Conn, stop <-chan struct{}) {
	c := &connection{server: s, out: make(chan []byte, 1<<14), claims: map[string]time.Time{}, received: map[uint16]uint32{}, sent: map[uint16]uint32{}}
	read := make(chan struct{})
	go func() {
		defer close(read)
		c.read(bufio.NewReader(socket))
		s.mu.Lock()
		defer s.mu.Unlock()
		s.forget(func(l *link) bool { return l.conn == c })
	}()
	defer func() { _ = socket.Close(); <-read }()
	heartbeat := time.NewTicker(5 * time.Second)
	defer heartbeat.Stop()
	for {
		select {
		case b := <-c.out:
			_, _ = socket.Write(b) // the reader notices a failure
		case <-heartbeat.C:
			_, _ = socket.Write(frame(false, 0, nil, nil))
		case <-read:
			return
		case <-stop:
			return
		}
	}
}

func (c *connection) read(r io.Reader) {
	echoHeader := func() {
		header := make([]byte, 8)
		_, _ = io.ReadFull(r, header) // the next frame fails too
		c.out <- header
	}
	echoHeader()
	c.out <- frame(true, 0, composite(saslMechanisms, amqp.Symbol("ANONYMOUS")), nil)
	for {
		channel, body, payload, err := readFrame(r)
		if err != nil {
			return
		}
		switch descriptor, f := body.split(); descriptor {
		case saslInit:
			c.out <- frame(true, 0, composite(saslOutcome, uint8(0)), nil)
			echoHeader()
		case closing:
			return
		default:
			c.server.mu.Lock()
			c.handle(channel, descriptor, f, payload)
			c.server.dispatch()
			c.server.mu.Unlock()
		}
	}
}

func (c *connection) write(channel uint16, descriptor byte, fields ...any) {
	c.out <- frame(false, channel, composite(descriptor, fields...), nil)
}

func (c *connection) find(match func(*link) bool) *link {
	for _, l := range c.server.links {
		if l.conn == c && match(l) {
			return l
		}
	}
	return nil
}

func (c *connection) handle(channel uint16, descriptor byte, f fields, payload []byte) {
	linkAt := func(i int) *link {
		handle := get[uint32](f, i)
		return c.find(func(l *link) bool { return f.has(i) && l.channel == channel && l.handle == handle })
	}
	switch descriptor {
	case open:
		c.write(0, open, "mock", nil, uint32(64<<10))
	case begin:
		c.received[channel], c.sent[channel] = 0, 0
		c.write(channel, begin, channel, uint32(0), window, window, uint32(255))
	case attach:
		c.attach(channel, f)
	case flow:
		if l := linkAt(4); l != nil && l.outgoing {
			l.credit = get[uint32](f, 5) + get[uint32](f, 6) - l.count
			if get[bool](f, 8) { // drain
				l.count, l.credit = l.count+l.credit, 0
				l.flow(true)
			}
		}
	case transfer:
		c.received[channel]++
		if l := linkAt(0); l != nil {
			l.transfer(f, payload)
		}
	case disposition:
		id := get[uint32](f, 1)
		if l := c.find(func(l *link) bool { return l.channel == channel && l.unsettled[id] != nil }); l != nil {
			l.settle(id, f.at(4))
		}
	case detach:
		if l := linkAt(0); l != nil {
			l.detach(null())
		}
	case end:
		c.server.forget(func(l *link) bool { return l.conn == c && l.channel == channel })
		c.write(channel, end)
	}
}

func (c *connection) attach(channel uint16, f fields) {
	s := c.server
	l := &link{conn: c, channel: channel, handle: get[uint32](f, 1), name: get[string](f, 0), outgoing: get[bool](f, 2), request: f, unsettled: map[uint32]*entry{}}
	if l.address = get[string](f.list(6), 0); l.outgoing {
		l.address, l.replyTo = get[string](f.list(5), 0), l.address
	}
	s.links = append(s.links, l)
	if l.address == "$cbs" {
		l.accept(f.at(5), null())
		return
	}
	entity, management := strings.CutSuffix(l.address, "/$management")
	wantsSession := l.outgoing && f.list(5).has(7)
	var answer *Answer
	if !management {
		s.counts["attach"]++
		l.queue, answer = s.queues[entity], s.intercept("attach", nil)
	}
	switch {
	case answer != nil:
		l.refuse(answer.Condition, "as the test ordered")
	case time.Now().After(c.claims[l.address]):
		l.refuse(amqp.ErrCondUnauthorizedAccess, "no valid token")
	case s.queues[entity] == nil:
		l.refuse(amqp.ErrCondNotFound, "no such entity")
	case !management && l.outgoing && wantsSession != l.queue.sessions:
		l.refuse(amqp.ErrCondNotAllowed, "the receiver and the entity disagree about sessions")
	case wantsSession:
		properties, _ := f.at(13).decode().(map[string]any)
		milliseconds, _ := properties["com.microsoft:timeout"].(uint32)
		wait := time.Duration(milliseconds) * time.Millisecond
		if s.cfg.AcceptWait > 0 {
			wait = min(wait, s.cfg.AcceptWait)
		}
		l.waitsUntil = time.Now().Add(wait)
	default:
		l.accept(f.at(5), null())
	}
}

func (l *link) accept(source, properties value) {
	f := l.request
	l.conn.write(l.channel, attach, l.name, l.handle, !l.outgoing, f.at(3), f.at(4), source, f.at(6), nil, nil, uint32(0), uint64(MaxMessageBytes), nil, nil, properties)
	if !l.outgoing {
		l.credit = window
		l.flow(false)
	}
}

func (l *link) refuse(condition amqp.ErrCond, text string) {
	l.conn.write(l.channel, attach, l.name, l.handle, !l.outgoing)
	l.detach(failure(condition, text))
}

func (l *link) detach(cause value) {
	l.conn.write(l.channel, detach, l.handle, true, cause)
	l.conn.server.forget(func(other *link) bool { return other == l })
}

func (l *link) flow(drain bool) {
	c := l.conn
	c.write(l.channel, flow, c.received[l.channel], window, c.sent[l.channel], window, l.handle, l.count, l.credit, nil, drain)
}

// send sends a message in one frame, and returns its delivery id.
func (l *link) send(m *amqp.Message, tag []byte, settled bool) uint32 {
	payload, err := m.MarshalBinary()
	if err != nil {
		panic(err)
	}
	id := l.conn.sent[l.channel]
	l.conn.sent[l.channel]++
	l.count, l.credit = l.count+1, l.credit-1
	l.conn.out <- frame(false, l.channel, composite(transfer, l.handle, id, tag, uint32(0), settled), payload)
	return id
}

func (l *link) transfer(f fields, payload []byte) {
	if f.has(1) {
		l.partialID = get[uint32](f, 1)
	}
	if l.partial = append(l.partial, payload...); get[bool](f, 5) {
		return
	}
	m := new(amqp.Message)
	if err := m.UnmarshalBinary(l.partial); err != nil {
		panic(err)
	}
	l.partial = nil
	outcome := composite(accepted)
	if l.queue == nil {
		l.conn.manage(l.address, m)
	} else if outcome = l.store(m); outcome == nil {
		return
	}
	l.conn.write(l.channel, disposition, true, l.partialID, nil, true, outcome)
}
