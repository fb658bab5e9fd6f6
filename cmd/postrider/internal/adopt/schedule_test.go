package adopt

import (
	"errors"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

func TestPropose_ComparesTheScheduleWithTheRows(t *testing.T) {
	t.Parallel()
	// It is noon on 10 January 2024.
	const (
		zoned     = " timestamp with time zone"
		sent      = "sent_at" + zoned
		byDefault = "available_at" + zoned + "! = now()"
		soon      = "=2024-01-10T12:30:00+00"
		later     = "=2024-02-10T12:00:00+00"
	)
	sqlite := events("sent_at text", "eta text").rows("5 sent_at=T eta=T", "5 eta=2024-02-10T12:00:00.000Z")
	sqlite.Dialect = outbox.SQLite
	inTokyo := events(sent, "available_at timestamp! = now()").rows("5 sent_at=T available_at=T", "5 available_at=2024-01-10T21:00:00")
	inTokyo.clock = inTokyo.clock.In(fixedZone(9 * time.Hour))
	checkShapes(t, map[string]shape{
		"an unknown name":     {events(sent, "fire"+zoned).rows("5 sent_at=T fire=T", "5 fire"+later), "--available-at fire", has("available_at: fire")},
		"declined":            {events(sent, "fire"+zoned).rows("5 sent_at=T", "1 fire"+soon), "--available-at fire | --unused fire", has("!fire")},
		"a number":            {events(sent, "eta bigint").rows("5 sent_at=T", "5 eta=1707566400000"), "--available-at eta", has("available_at: eta")},
		"a text":              {sqlite, "--available-at eta", has("available_at: eta")},
		"an amount":           {table: events(sent, "cents bigint").rows("5 sent_at=T cents=17", "1 cents=1707566400"), has: has("!cents")},
		"no row waits":        {events(sent, "runAfter"+zoned).rows(), "--available-at runAfter", has("available_at: runAfter")},
		"only past times":     {table: events(sent, "fire"+zoned).rows("5 sent_at=T fire=T", "5 fire=T"), has: has("!fire")},
		"sent before it":      {table: events(sent, "starts"+zoned).rows("5 sent_at=T starts=2021-01-01", "5 starts"+later), has: has("!starts")},
		"an expiry":           {table: events(sent, "deadline"+zoned).rows("5 sent_at=T", "5 deadline"+later), has: has("!deadline")},
		"a due date":          {events(sent, "due_at"+zoned).rows("5 sent_at=T due_at=2021-01-01", "5"), "--available-at due_at | --unused due_at", has("!due_at")},
		"a default and delay": {events(sent, byDefault).rows("5 sent_at=T", "5 available_at"+soon), "--available-at available_at", has("available_at: available_at", "!retry_at")},
		"a default, a retry": {
			events(sent, byDefault).rows("5 sent_at=T", "5 available_at"+soon),
			"--available-at available_at | --retry-at available_at", has("retry_at: available_at", "!available_at: "),
		},
		"a default and failures": {
			table: events(sent, byDefault, "attempts integer!").rows("5 sent_at=T attempts=0", "5 attempts=2 available_at"+soon),
			has:   has("retry_at: available_at", "add --available-at available_at"),
		},
		"a default in local time": {table: inTokyo, has: has("retry_at: available_at", "+09:00")},
		"a backoff":               {table: events(sent, "retry_at"+zoned).rows("5 sent_at=T", "5 retry_at"+soon), has: has("retry_at: retry_at")},
		"a retry without attempt": {
			events(sent, "retry_at"+zoned, "attempts integer!").rows("5 sent_at=T attempts=0", "5 attempts=0 retry_at"+soon),
			"--available-at retry_at", has("available_at: retry_at", "!retry_at: "),
		},
		"a due date in the payload": {
			invoices().rows("5 sent_at=T cents=2 due_at=2021-01-01", "5 cents=3 due_at"+later),
			"--available-at due_at | --payload cents,due_at,", has("payload: [cents, due_at]", "!available_at"),
		},
		"a part of the payload": {
			withSequence(table("visits", "id bigint", "guests integer", "starts"+zoned, sent), "id").rows("5 sent_at=T guests=2", "5 guests=3 starts"+later),
			"--available-at starts | --payload guests,starts,", has("payload: [guests, starts]", "!available_at"),
		},
	})
}

func invoices() *Table {
	return withSequence(table("invoices", "id bigint", "cents integer", "due_at timestamp with time zone", "sent_at timestamp with time zone"), "id")
}

func TestPropose_KeepsAScheduleThatIsAlsoInThePayload(t *testing.T) {
	t.Parallel()
	for sent, args := range map[string][]string{
		"5 sent_at=T cents=2 due_at=T":          {"--payload", "cents,due_at"},
		"5 sent_at=T cents=2 due_at=2021-01-01": {"--payload", "cents,due_at", "--available-at", "due_at"},
	} {
		if p := follow(t, invoices().rows(sent, "5 cents=3"), args, 0); p.Mapping.AvailableAt != "due_at" {
			t.Errorf("with %v, the schedule is %q", args, p.Mapping.AvailableAt)
		}
	}
}

func TestPropose_AsksForTheNameOfAZoneThatChanges(t *testing.T) {
	t.Parallel()
	inSystemZone := func(name, created string) *Table {
		zone, err := time.LoadLocation(name)
		testutil.Must(t, err)
		table := events("sent_at timestamp", "created_at "+created)
		table.clock, table.seasons = seasonsOf(table.clock.In(zone)).clock(table.clock, "SYSTEM")
		return table
	}
	const local = "timestamp = now()"
	checkShapes(t, map[string]shape{
		"Paris":            {inSystemZone("Europe/Paris", local), "--time-zone Europe/Berlin | --time-zone UTC", nil},
		"UTC in winter":    {inSystemZone("Europe/London", local), "--time-zone Europe/London", has("Europe/London")},
		"no default":       {inSystemZone("America/Toronto", "timestamp"), "--time-zone America/New_York", has("America/New_York")},
		"no summer time":   {table: inSystemZone("Asia/Tokyo", local), has: has("+09:00")},
		"a default in UTC": {table: inSystemZone("Europe/Paris", "timestamp = utc_timestamp()"), has: has("!time_zone")},
	})
	_, err := inSystemZone("Australia/Lord_Howe", local).Propose(Answers{})
	if _, asks := errors.AsType[Questions](err); !asks {
		t.Errorf("a rare zone: %v", err)
	}
}
