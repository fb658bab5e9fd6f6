package testenv

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// MockCluster puts two mock nodes in front of the server at addr, and returns serverURL with both
// as its hosts.
//
// isolate makes the node in use behave like one that has lost its majority. It still accepts logins
// and answers pings, but drops each request and reply that contains one of the words, such as the
// name of a queue.
func MockCluster(t testing.TB, serverURL, addr string) (url string, isolate func(words ...string)) {
	t.Helper()
	first, second := Proxy(t, addr), Proxy(t, addr)
	return strings.Replace(serverURL, addr, first.Addr()+","+second.Addr(), 1), func(words ...string) {
		inUse := first
		if second.Conns() > first.Conns() {
			inUse = second
		}
		inUse.change(func(f *faults) { f.dropWords = words }, nil)
	}
}

func (p *FaultProxy) drops(chunk []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.faults.dropWords, func(word string) bool { return bytes.Contains(chunk, []byte(word)) })
}
