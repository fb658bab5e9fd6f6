package relay

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/selfreport"
)

// seniority decides whose branches count while the relays of an outbox differ: those of the relay
// that got them last, by its start or by a reload. A rollout and a rollback both end with those.
//
// Each relay announces a digest of its branches and since when it has had them. The hosts' clocks
// may differ, but all relays compare the same numbers, and so agree on the newest.
type seniority struct {
	balancer *balancer

	digest string // "" without branches
	since  time.Time
}

// rerouted is told the routes at the start and after each reload.
func (s *seniority) rerouted(routes []*route, now time.Time) {
	if digest := branchDigest(routes); digest != s.digest || s.since.IsZero() {
		s.digest, s.since = digest, now
	}
}

// branchDigest is the same for two lists of routes only if they give each topic the same branches.
func branchDigest(routes []*route) (digest string) {
	hash := sha256.New()
	for _, r := range routes {
		if !r.isConfigured() {
			break
		}
		if fmt.Fprintf(hash, "%q %q %q\n", r.Schema, r.Topic, r.record); r.record != "" {
			digest = hex.EncodeToString(hash.Sum(nil)[:8])
		}
	}
	return digest
}

// announcement is nil while no relay of the outbox has branches.
func (s *seniority) announcement() *selfreport.Branches {
	if s.digest == "" && !slices.ContainsFunc(s.balancer.others(), s.differs) {
		return nil
	}
	return &selfreport.Branches{Digest: s.digest, SinceMillis: s.since.UnixMilli()}
}

func (s *seniority) differs(p peer) bool {
	return p.Says != nil && p.Says.Branches != nil && p.Says.Branches.Digest != s.digest
}

// olderRelay returns the host of a relay of a release without branches, or "". Such a relay counts until
// its lease ends, even without lanes or with a late heartbeat, because it may still claim some.
func (s *seniority) olderRelay() string { return s.balancer.older }

// newerRelay returns the host of a relay that owns lanes and has newer, different branches, or "".
// Any relay may have claimed the lanes that were free at the last renewal.
func (s *seniority) newerRelay(free Lanes) string {
	for _, p := range s.balancer.others() {
		if p.Lanes+free.Len() == 0 || !s.differs(p) {
			continue
		}
		theirs, ours := p.Says.Branches.SinceMillis, s.since.UnixMilli()
		if theirs > ours || theirs == ours && p.Instance > s.balancer.live[0].Instance {
			return fmt.Sprintf("%q", p.host)
		}
	}
	return ""
}
