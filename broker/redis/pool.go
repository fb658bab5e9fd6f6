package redis

import (
	"context"
	"sync"
)

// links are those of a broker: free ones by address, and those in use.
type links struct {
	mu   sync.Mutex
	free map[string][]*link
	used map[*link]struct{}
	// places holds one token for each link that calls use, by address.
	places map[string]chan struct{}
	done   bool
}

// maxLinks bounds the links to one address. The relay makes a call for each topic,
// hundreds at a time, and a server executes one command at a time anyway.
const maxLinks = 64

// reserve waits until a call may use one more link to an address. It returns nil if
// ctx ends first. Closing the broker ends the wait too, because it cuts all links.
func (s *links) reserve(ctx context.Context, addr string) (release func()) {
	s.mu.Lock()
	if s.places == nil {
		s.places = make(map[string]chan struct{})
	}
	places := s.places[addr]
	if places == nil {
		places = make(chan struct{}, maxLinks)
		s.places[addr] = places
	}
	s.mu.Unlock()
	select {
	case places <- struct{}{}:
		return func() { <-places }
	case <-ctx.Done():
		return nil
	}
}

// busy reports whether a call would have to wait for a link to an address.
func (s *links) busy(addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.places[addr]) == maxLinks
}

// use takes a free link, or returns nil.
func (s *links) use(addr string) *link {
	s.mu.Lock()
	defer s.mu.Unlock()
	free := s.free[addr]
	if len(free) == 0 {
		return nil
	}
	l := free[len(free)-1]
	s.free[addr] = free[:len(free)-1]
	s.used[l] = struct{}{}
	return l
}

// add makes a new link known as in use, so that close finds it.
func (s *links) add(l *link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done {
		return false
	}
	if s.used == nil {
		s.free, s.used = make(map[string][]*link), make(map[*link]struct{})
	}
	s.used[l] = struct{}{}
	return true
}

// give ends the use of a link.
func (s *links) give(l *link) {
	s.mu.Lock()
	delete(s.used, l)
	release := l.release
	l.release = nil
	keep := !s.done && !l.dead.Load()
	if keep {
		s.free[l.addr] = append(s.free[l.addr], l)
	}
	s.mu.Unlock()
	if !keep {
		l.close()
	}
	if release != nil {
		release()
	}
}

// drop closes the free links to an address.
func (s *links) drop(addr string) {
	s.mu.Lock()
	free := s.free[addr]
	delete(s.free, addr)
	s.mu.Unlock()
	for _, l := range free {
		l.close()
	}
}

func (s *links) closed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.done
}

// close cuts the links that are in use; their calls close them.
func (s *links) close() {
	s.mu.Lock()
	free := s.free
	s.done, s.free = true, nil
	for l := range s.used {
		l.dead.Store(true)
		l.end()
	}
	s.mu.Unlock()
	for _, all := range free {
		for _, l := range all {
			l.close()
		}
	}
}
