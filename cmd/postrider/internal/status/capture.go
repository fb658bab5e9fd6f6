package status

import (
	"cmp"
	"context"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay"
)

// checkCapture checks the captured tables. It returns nil if there are none.
func checkCapture(ctx context.Context, c *connect.Connection) *relay.CaptureStatus {
	capturer, ok := c.Conn.(plugins.Capturer)
	if !ok || len(c.Cfg.Capture) == 0 {
		return nil
	}
	var h capture.Health
	triggers, err := capturer.Capture()
	if err == nil {
		h, err = triggers.Coverage().Health(ctx, c.Cfg.Capture)
	}
	return OfCapture(h, err)
}

// OfCapture summarizes a check of the captured tables, which has failed unless err is nil.
func OfCapture(h capture.Health, err error) *relay.CaptureStatus {
	s := &relay.CaptureStatus{Uncaptured: len(h.Uncaptured), Missed: len(h.Missed), Misfits: len(h.Misfits), Losses: h.Losses(), Failed: err != nil}
	if err := cmp.Or(err, h.Unchecked); err != nil {
		s.Unchecked = escape.OneLine(err.Error())
	}
	return s
}

// UnfinishedCheck returns an error if a check has failed, because rows may then be missed unnoticed.
func UnfinishedCheck(database string, s *relay.CaptureStatus) error {
	if s == nil || !s.Failed {
		return nil
	}
	return connect.DatabaseError(database, "the check of the captured tables did not finish: "+s.Unchecked, `if the error lasts, run "postrider doctor"`)
}
