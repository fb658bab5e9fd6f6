package modeltest

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
	"github.com/postrider/postrider/relay"
)

// places are the destinations of the branches. The name of a branch begins with its place, and a
// plain route sends to the first.
var places = [...]string{"x", "y", "z"}

// version is one state of the routes, which all topics share.
type version struct {
	plain    bool
	drop     bool
	branches [len(places)]limb
	// from and until bound the time in which some relay had it.
	from, until time.Time
}

// limb is the branch of one place.
type limb struct {
	absent, retired bool
	renames         int
	formerly        bool // it names its earlier names
	typ, region     string
}

func branchName(place, renames int) string { return fmt.Sprint(places[place], renames) }

// placeOf returns the place of a branch, or of a plain route for "".
func placeOf(branch string) string { return (branch + places[0])[:1] }

// formerNames returns the names of a place's branch before the given number of renames.
func formerNames(place, renames int) (names []string) {
	for i := range renames {
		names = append(names, branchName(place, i))
	}
	return names
}

func (v *version) routes() []relay.Route {
	r := relay.Route{Destination: places[0], OnFailure: relay.OnFailureDeadLetter}
	if v.plain {
		if v.branches[0].formerly {
			r.Formerly = formerNames(0, v.branches[0].renames+1)
		}
		return []relay.Route{r}
	}
	r.Drop = v.drop
	for place, l := range v.branches {
		b := relay.Branch{Name: branchName(place, l.renames), Type: l.typ, Retired: l.retired, Route: relay.Route{Destination: places[place]}}
		if l.region != "" {
			b.WhenHeaders = map[string]string{"region": l.region}
		}
		if l.formerly {
			b.Formerly = formerNames(place, l.renames)
		}
		if !l.absent {
			r.Branches = append(r.Branches, b)
		}
	}
	return []relay.Route{r}
}

func (v *version) String() string {
	r := v.routes()[0]
	text := fmt.Sprintf("from %s, plain %t, formerly %v, drop %t", v.from.Format(time.StampMilli), v.plain, r.Formerly, r.Drop)
	for _, b := range r.Branches {
		text += fmt.Sprintf("; %s %q %v formerly %v retired %t", b.Name, b.Type, b.WhenHeaders, b.Formerly, b.Retired)
	}
	return text + "\n"
}

// placesOf returns where the version sends an event.
func (v *version) placesOf(row relay.Row) (all []string) {
	if v.plain {
		return places[:1]
	}
	for place, l := range v.branches {
		if !l.absent && !l.retired && strings.HasPrefix(row.Type, strings.TrimSuffix(l.typ, "*")) && (l.region == "" || l.region == row.Headers["region"]) {
			all = append(all, places[place])
		}
	}
	return all
}

// knows reports whether the version delivers the copies of a branch.
func (v *version) knows(name string) bool {
	r := v.routes()[0]
	return slices.Contains(r.Formerly, name) ||
		slices.ContainsFunc(r.Branches, func(b relay.Branch) bool { return b.Name == name || slices.Contains(b.Formerly, name) })
}

// lacking returns the topics whose record has a branch that the version ends without naming it.
func (v *version) lacking(controls []storeapi.Control) (topics []string) {
	for _, c := range controls {
		if c.Kind == storeapi.ControlBranches && slices.ContainsFunc(branchrecord.Active(c.Reason), func(name string) bool { return !v.knows(name) }) {
			topics = append(topics, c.Name)
		}
	}
	return topics
}

// changed returns the version after one of an operator's edits. The first place always has a branch.
func (v version) changed(r *rand.Rand) *version {
	l, other := &v.branches[r.IntN(len(places))], &v.branches[1+r.IntN(len(places)-1)]
	switch r.IntN(7) {
	case 0, 1:
		v.plain, v.branches[0].formerly = !v.plain, r.IntN(4) > 0
	case 2:
		other.absent = !other.absent
	case 3:
		l.renames, l.formerly = l.renames+1, r.IntN(4) > 0
	case 4:
		other.retired = !other.retired
	case 5:
		l.typ, l.region = []string{"", "paid*", "sent"}[r.IntN(3)], []string{"", "", "eu"}[r.IntN(3)]
	case 6:
		v.drop = !v.drop
	}
	return &v
}

// namedAs returns the version with the names of a later one, because a branch can only name lower numbers as former.
func (v version) namedAs(later *version) *version {
	for i, l := range later.branches {
		v.branches[i].renames, v.branches[i].formerly = l.renames, l.formerly
	}
	return &v
}

// remedied returns the version in which every branch that there ever was has a route.
func (v version) remedied() *version {
	v.plain = false
	for i := range v.branches {
		l := &v.branches[i]
		l.retired, l.absent, l.formerly = l.retired || l.absent, false, true
	}
	return &v
}

// rerouting gives the relays of a world their routes, and changes them.
type rerouting struct {
	world    *world
	operator *operator
	versions []*version
	given    *version // what relays get in place of the latest version, or nil
	has      map[*process]*version
	configs  map[*process]relay.Config
}

func newRerouting(w *world, seed uint64) *rerouting {
	v, r := &version{drop: seed%2 == 0}, rand.New(rand.NewPCG(seed, 64))
	for range r.IntN(6) {
		v = v.changed(r)
	}
	return &rerouting{world: w, operator: newOperator(w), versions: []*version{v}, has: map[*process]*version{}, configs: map[*process]relay.Config{}}
}

func (o *rerouting) latest() *version { return o.versions[len(o.versions)-1] }

func (o *rerouting) add(v *version) {
	v.from, v.until = time.Now(), time.Time{}
	o.versions = append(o.versions, v)
}

// configure gives a relay its routes.
func (o *rerouting) configure(p *process, cfg relay.Config) relay.Config {
	v := cmp.Or(o.given, o.latest())
	cfg.Routes = v.routes()
	o.has[p], o.configs[p] = v, cfg
	return cfg
}

// play edits the routes or not, and gives the latest to one relay, by a reload or a restart.
func (o *rerouting) play(ctx context.Context, s step) {
	r := rand.New(rand.NewPCG(s.seed, 64))
	if s.op == "edit routes" {
		o.add(o.latest().changed(r))
	}
	if s.op == "revert routes" && len(o.versions) > 1 { // a rollback, or after one a fix forward
		o.add(o.versions[len(o.versions)-2].namedAs(o.latest()))
	}
	outdated := slices.DeleteFunc(o.world.live(), func(p *process) bool { return o.has[p] == o.latest() })
	if len(outdated) == 0 {
		return
	}
	if p := outdated[s.slot%len(outdated)]; r.IntN(2) == 0 {
		o.reload(p)
	} else {
		o.world.start(ctx)
		o.world.disturb(ctx, p, step{op: "stop"})
	}
	for _, v := range o.versions {
		if v.until.IsZero() && v != o.latest() && !slices.ContainsFunc(o.world.live(), func(p *process) bool { return o.has[p] == v }) {
			v.until = time.Now().Add(30 * time.Second) // when its last batch has returned
		}
	}
}

func (o *rerouting) reload(p *process) {
	if _, err := p.relay.Reload(func() (relay.Config, error) { return o.configure(p, o.configs[p]), nil }); err != nil {
		panic(err)
	}
}

// finish ends the rollout. Events may then wait only for a branch that the routes lack,
// and only until an operator brings that back.
func (o *rerouting) finish(ctx context.Context) (breaches []string) {
	o.operator.finish(ctx)
	for _, p := range o.world.live() {
		o.reload(p)
	}
	for waited := 0; !o.awaitsOperator(); waited++ {
		if time.Sleep(time.Second); waited == 1800 {
			breaches = append(breaches, "events wait although all relays have the same routes:"+o.world.describe())
			break
		}
	}
	o.add(o.latest().remedied())
	for _, p := range o.world.live() {
		o.reload(p)
	}
	return breaches
}

func (o *rerouting) awaitsOperator() bool {
	stranded, waiting := map[string]bool{}, map[string]bool{}
	for _, topic := range o.latest().lacking(o.world.db.(inMemory).Controls()) {
		stranded[topic] = true
	}
	for _, row := range o.world.db.Pending() {
		switch topic, branch := naming.CutBranch(row.Topic); {
		case branch == "":
			waiting[topic] = true
		case o.latest().knows(branch):
			return false
		default:
			stranded[topic] = true
		}
	}
	for topic := range waiting {
		if !stranded[topic] {
			return false
		}
	}
	return true
}
