package modeltest

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/relay"
)

// # The operator
//
// The operator reads "status" and follows its steps about branches, with the code of the commands. A
// followed "retire" or "--undo" excuses nothing. Only these give events up:
//
//   - A printed "cancel", for the copies of its topic and branch, if no route sends to their place.
//   - A retirement that nobody has advised, for its branch, until the printed undo. "status" must fail
//     meanwhile. If it leaves no branch, the topic waits and nothing is given up.
//
// "status" repeats the relays' reports, so for a few seconds it still prints an undo that has been run.
// That one ends no retirement of another branch, and the operator retires all branches only after it is gone.
type operator struct {
	world *world

	cancelled   map[arrival]bool
	retirements []*retirement
	clipboard   []string  // the last printed retirement
	undone      time.Time // when a printed undo last changed a record
	ran         []string
	breaches    []string
}

// retirement holds against the routes. Its place is "" if it takes all branches.
type retirement struct {
	topic, place string
	from, until  time.Time
}

var (
	printedRetire = regexp.MustCompile(`"postrider retire ([^"]*)"`)
	printedCancel = regexp.MustCompile(`"formerly: (\w+)".*"postrider cancel --topic (\w+) --branch (\w+)"`)
	onCall        = operate.Actor{Name: "model"}
)

func newOperator(w *world) *operator { return &operator{world: w, cancelled: map[arrival]bool{}} }

func (o *operator) view() inspect.Outbox {
	return inspect.Outbox{Backend: o.world.db.(inMemory).Connect().OperatorBackend(), Lease: lease}
}

func (o *operator) play(ctx context.Context, s step) {
	switch s.op {
	case "follow":
		o.follow(ctx)
	case "paste again":
		if o.clipboard != nil {
			o.pasteRetire(ctx, o.clipboard, false)
		}
	case "undo retire":
		o.retire(ctx, operate.Retirement{Topic: s.topic, Undo: true})
	case "retire":
		o.retireUnadvised(ctx, s)
	}
}

func (o *operator) retireUnadvised(ctx context.Context, s step) {
	if slices.ContainsFunc(o.open(), func(r *retirement) bool { return r.topic == s.topic }) {
		return
	}
	command, place := operate.Retirement{Topic: s.topic}, ""
	if i := int(s.seed % 5); i < len(places) {
		place = places[i]
		command.Branches = []string{branchName(i, o.world.routes.latest().branches[i].renames)}
	}
	if place == "" && time.Since(o.undone) < lease {
		return
	}
	if slices.ContainsFunc(o.retire(ctx, command), func(r operate.Retired) bool { return r.Effect == operate.BranchOverruled }) {
		o.retirements = append(o.retirements, &retirement{topic: s.topic, place: place, from: time.Now()})
	}
}

func (o *operator) open() []*retirement {
	return slices.DeleteFunc(slices.Clone(o.retirements), func(r *retirement) bool { return !r.until.IsZero() })
}

// retire leaves a failure to the next look at the status.
func (o *operator) retire(ctx context.Context, r operate.Retirement) (done []operate.Retired) {
	view := o.view()
	var err error
	r.Stances, err = view.Stances(ctx)
	if err == nil {
		done, err = operate.New(view.Backend, false).Retire(ctx, r, onCall)
	}
	o.ran = append(o.ran, fmt.Sprintf("%s retire: %v, %v", time.Now().Format(time.StampMilli), done, err))
	return done
}

func (o *operator) follow(ctx context.Context) {
	view, status := o.view(), inspect.NewStatus("db")
	var err error
	status.Report, err = view.Health(ctx)
	if cmp.Or(err, view.Complete(ctx, &status)) != nil {
		return
	}
	assessment := inspect.Assessment{LateAfter: stallAfter}
	assessment.AddStatus(&status)
	for _, c := range assessment.Verdict().Concerns {
		if found := printedRetire.FindStringSubmatch(c.Hint); found != nil {
			o.clipboard = strings.Fields(found[1])
			o.pasteRetire(ctx, o.clipboard, len(status.Unassigned()) > 0)
		}
		if found := printedCancel.FindStringSubmatch(c.Hint); found != nil {
			o.adoptOrCancel(ctx, found[1], operate.Filter{Topic: found[2], Branch: found[3]})
		}
	}
}

func (o *operator) pasteRetire(ctx context.Context, words []string, statusFails bool) {
	r := operate.Retirement{Undo: slices.Contains(words, "--undo"), OnlyPermits: slices.Contains(words, "--rollback")}
	for i, word := range words {
		switch word {
		case "--topic":
			r.Topic = words[i+1]
		case "--branch":
			r.Branches = append(r.Branches, words[i+1])
		}
	}
	changed := slices.ContainsFunc(o.retire(ctx, r), func(r operate.Retired) bool { return r.Changed })
	if !changed || !r.Undo {
		return
	}
	o.undone = time.Now()
	for _, open := range o.open() {
		if open.topic == r.Topic && statusFails {
			open.until = time.Now()
		}
	}
}

// adoptOrCancel follows the step for copies whose branch no route has.
func (o *operator) adoptOrCancel(ctx context.Context, former string, copies operate.Filter) {
	routes, place := o.world.routes, slices.Index(places[:], placeOf(former))
	next := *routes.latest()
	if sendsThere := place == 0 || !next.plain && !next.branches[place].absent; sendsThere {
		if o.world.deploy == nil && !next.knows(former) {
			next.branches[place].formerly = true
			routes.add(&next)
			routes.play(ctx, step{op: "roll"})
		}
		return
	}
	for _, row := range o.world.db.Pending() {
		if row.Topic == naming.CopyTopic(copies.Topic, former) {
			o.cancelled[arrival{places[place], string(row.Payload)}] = true
		}
	}
	outbox := operate.New(o.view().Backend, false)
	plan, err := outbox.Plan(ctx, operate.Cancel, copies)
	var op operate.Operation
	if err == nil {
		op, err = outbox.Start(ctx, plan, onCall)
	}
	if err == nil {
		op, err = outbox.Run(ctx, op.ID, onCall, operate.Pace{})
	}
	o.ran = append(o.ran, fmt.Sprintf("%s cancel %s %s: %d, %v", time.Now().Format(time.StampMilli), copies.Topic, copies.Branch, op.Done, err))
}

// finish follows the status until it has reported each retirement that still holds.
func (o *operator) finish(ctx context.Context) {
	for waited := 0; slices.ContainsFunc(o.open(), o.holds); waited++ {
		if waited == 120 {
			o.breaches = append(o.breaches, "unreported: a retirement holds against the routes, and status does not fail")
			o.retire(ctx, operate.Retirement{Undo: true})
			return
		}
		time.Sleep(time.Second)
		o.follow(ctx)
	}
}

func (o *operator) holds(r *retirement) bool {
	return slices.ContainsFunc(o.world.db.(inMemory).Controls(), func(c storeapi.Control) bool {
		isSkipped := func(b relay.Branch) bool {
			return !b.Retired && !slices.Contains(branchrecord.Active(c.Reason), b.Name)
		}
		return c.Name == r.topic && slices.ContainsFunc(o.world.routes.latest().routes()[0].Branches, isSkipped)
	})
}

// gaveUp reports whether a place may lack an event that had left the outbox by some time.
func (o *operator) gaveUp(e *written, place string, gone time.Time) bool {
	return o.cancelled[arrival{place, e.body()}] || slices.ContainsFunc(o.retirements, func(r *retirement) bool {
		overlaps := !gone.Before(r.from) && (r.until.IsZero() || !e.committed.After(r.until))
		return r.topic == e.row.Topic && r.place == place && overlaps
	})
}
