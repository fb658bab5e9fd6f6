//go:build unix

package postrider_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

func newServices(db postrider.Database[*sql.Tx]) (shop, reports *postrider.Service[*sql.Tx], err error) {
	shop, err = postrider.New(db, postrider.Config{Local: "shop"})
	if err != nil {
		return nil, nil, err
	}
	reports, err = postrider.New(db, postrider.Config{Local: "reports", Names: outbox.Names{Prefix: "reports_outbox"}})
	return shop, reports, err
}

func closeMonth(ctx context.Context, tx *sql.Tx, shop, reports *postrider.Service[*sql.Tx], month string) error {
	if err := shop.WriteJSON(ctx, tx, "months", month, "month.closed", month); err != nil {
		return err
	}
	return reports.WriteJSON(ctx, tx, "reports", month, "report.due", month)
}

func fanOut(svc *postrider.Service[*sql.Tx]) {
	postrider.On(svc.Local(), "order.placed", func(ctx context.Context, tx *sql.Tx, order json.RawMessage, e postrider.Event) error {
		if err := svc.WriteJSON(ctx, tx, "billing", e.Key, "invoice.due", order); err != nil {
			return err
		}
		return svc.WriteJSON(ctx, tx, "mail", e.Key, "receipt.due", order)
	})
}

func TestWorkers_TheGuideShowsTheCodeAbove(t *testing.T) {
	guide, err := os.ReadFile("docs/guides/workers.md")
	testutil.Must(t, err)
	source, err := os.ReadFile("workers_test.go")
	testutil.Must(t, err)
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
	differs := func(block []string) bool { return !strings.Contains(string(source), block[1]) }
	if len(blocks) != 2 || slices.ContainsFunc(blocks, differs) {
		t.Errorf("the guide has %q", blocks)
	}
}

func TestWorkers_EachKindGetsItsOwnEvents(t *testing.T) {
	t.Parallel()
	a := sqliteApp(t)
	web, worker, err := newServices(a.database)
	testutil.Must(t, err)
	handled := make(chan string, 2)
	for eventType, svc := range map[string]*postrider.Service[*sql.Tx]{"month.closed": web, "report.due": worker} {
		testutil.Must(t, svc.Migrate(patient(t)))
		postrider.On(svc.Local(), eventType, func(_ context.Context, _ *sql.Tx, month string, _ postrider.Event) error {
			handled <- month
			return nil
		})
		start(t, svc)
	}
	for _, month := range []string{"rolled back", "May"} {
		tx, end := a.begin()
		testutil.Must(t, closeMonth(t.Context(), tx, web, worker, month))
		end(month == "May")
	}
	testutil.Eventually(t, "both deliveries", func() bool { return a.count("SELECT count(*) FROM outbox_delivered, reports_outbox_delivered") == 1 })
	if first, second := <-handled, <-handled; first != "May" || second != "May" {
		t.Errorf("handled %q and %q", first, second)
	}
}

func TestWorkers_AFailingReactionDoesNotHoldTheOther(t *testing.T) {
	t.Parallel()
	s := newShop(t, sqliteApp(t), postrider.Config{})
	fanOut(s.Service)
	var billed []int
	postrider.OnWithoutTx(s.Local(), "invoice.due", func(_ context.Context, n int, _ postrider.Event) error {
		billed = append(billed, n)
		return nil
	})
	postrider.OnWithoutTx(s.Local(), "receipt.due", func(context.Context, int, postrider.Event) error { return errors.New("no such address") })
	s.commit(event("k", "order.placed", 1), event("k", "order.placed", 2))
	_, err := s.Drain(patient(t))
	testutil.Must(t, err)
	if mails := s.count("SELECT count(*) FROM outbox WHERE topic = 'mail'"); !slices.Equal(billed, []int{1, 2}) || mails != 2 {
		t.Errorf("billed %v while %d mails wait, want [1 2] and 2", billed, mails)
	}
}
