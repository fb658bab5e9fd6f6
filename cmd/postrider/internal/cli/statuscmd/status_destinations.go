package statuscmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/app"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/text/escape"
)

// How many destinations and pauses fit one screen, and how much of a cause.
const (
	screenDestinations = 5
	screenPauses       = 3
	causeWidth         = 50
)

// printDestinations writes the table of URLs that have trouble to a tabwriter.
func printDestinations(w io.Writer, term *app.Terminal, s *inspect.Status) {
	if len(s.Destinations) == 0 {
		return
	}
	bound := ""
	if s.DestinationsPartial {
		bound = "+"
	}
	fmt.Fprintln(w, "\n  DESTINATION\tHOST\tSTATE\tPENDING\tDEAD\tCAUSE")
	shown := s.Destinations[:min(len(s.Destinations), screenDestinations)]
	for _, d := range shown {
		fmt.Fprintf(w, "  %s\t%s\t%s\t%d%s\t%d%[5]s\t%[7]s\n", escape.OneLine(d.Name), escape.OneLine(d.Host), d.State, d.Waiting, bound, d.Dead,
			cmp.Or(escape.OneLine(term.Shorten(d.Cause, causeWidth)), "-"))
	}
	if more := len(s.Destinations) - len(shown) + s.MoreDestinations; more > 0 {
		fmt.Fprintf(w, "  and %d%s more; see --json\n", more, bound)
	}
}

// foldPauses replaces the concerns of many paused destinations by one.
func foldPauses(concerns []inspect.Concern) []inspect.Concern {
	isPaused := func(c inspect.Concern) bool { return c.Pause != nil && c.Pause.Kind == "destination" }
	rest := slices.DeleteFunc(slices.Clone(concerns), isPaused)
	paused := len(concerns) - len(rest)
	if paused <= screenPauses {
		return concerns
	}
	return slices.Insert(rest, slices.IndexFunc(concerns, isPaused), inspect.Concern{
		Kind: "paused", Text: fmt.Sprintf("%d destinations are paused", paused),
		Hint: advice.PausedDestinations + " --json lists them.",
	})
}

// foldFailing leaves out the notes on single URLs if there are several, because the table has them.
func foldFailing(concerns []inspect.Concern) []inspect.Concern {
	rest := slices.DeleteFunc(slices.Clone(concerns), func(c inspect.Concern) bool { return c.Kind == "note" && c.Destination != "" })
	if len(concerns)-len(rest) > 1 {
		return rest
	}
	return concerns
}

// destinationSteps are the next steps for a concern about one of the destinations of a topic.
func destinationSteps(c inspect.Concern) []string {
	flag := " --destination " + escape.Shell(c.Destination) + inspect.BranchFlag(c.Branch)
	steps := []string{"to list the events: postrider events --state " + cmp.Or(c.State, "pending") + flag}
	if c.Kind == "note" {
		return steps
	}
	return append(steps, advice.CancelDestinationLine(c.Destination, c.Branch))
}
