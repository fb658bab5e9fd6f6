package advice

import (
	"context"
	"log/slog"
)

// Logger returns a logger that passes its hints and errors through complete, such as [Scope.Steps].
// It withholds a command that a log cannot show as it is.
func Logger(log *slog.Logger, complete func(string) string) *slog.Logger {
	return slog.New(completing{log.Handler(), complete})
}

type completing struct {
	slog.Handler
	complete func(string) string
}

func (h completing) Handle(ctx context.Context, r slog.Record) error {
	completed := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		if a.Key == "hint" || a.Key == "error" || a.Key == "cause" {
			if text := forLog(h.complete(a.Value.String())); text != a.Value.String() {
				a = slog.String(a.Key, text)
			}
		}
		completed.AddAttrs(a)
	}
	return h.Handler.Handle(ctx, completed)
}

func (h completing) WithAttrs(attrs []slog.Attr) slog.Handler {
	return completing{h.Handler.WithAttrs(attrs), h.complete}
}

func (h completing) WithGroup(name string) slog.Handler {
	return completing{h.Handler.WithGroup(name), h.complete}
}
