package cli

import (
	"bytes"
	"io"
	"log" //nolint:depguard // other libraries write to this logger
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/logqueue"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
)

// logFlushTime is how long an ending command waits for the reader of its log.
const logFlushTime = time.Second

// queueLog keeps the reader of the process's error output from stopping or ending a command that
// runs long. All later text for that output goes through the queue, so that it stays in order.
func (t *terminal) queueLog() {
	if t.stderr != io.Writer(os.Stderr) {
		return
	}
	signal.Ignore(syscall.SIGPIPE)
	t.stderr = logqueue.New(t.stderr, droppedNotice("text"))
	log.SetOutput(t.stderr) // net/http writes there
	plugins.UseStandardLog()
}

func droppedNotice(format string) func(dropped int) []byte {
	return func(dropped int) []byte {
		var line bytes.Buffer
		newLogger(&line, format, nil).Warn("log lines dropped: standard error did not take them", "lines", dropped)
		return line.Bytes()
	}
}

// queueOutput follows queueLog in a service whose standard output is a log too.
func (t *terminal) queueOutput(logger *slog.Logger) {
	if _, queued := t.stderr.(*logqueue.Queue); !queued {
		return
	}
	t.stdout = logqueue.New(t.stdout, func(dropped int) []byte {
		logger.Warn("log lines dropped: standard output did not take them", "lines", dropped)
		return nil
	})
}

func (t *terminal) flushLog() {
	for _, out := range []io.Writer{t.stdout, t.stderr} {
		if queue, ok := out.(*logqueue.Queue); ok {
			queue.Flush(logFlushTime)
		}
	}
}

func newLogger(out io.Writer, format string, options *slog.HandlerOptions) *slog.Logger {
	if format == "json" {
		return slog.New(slog.NewJSONHandler(out, options))
	}
	return slog.New(slog.NewTextHandler(out, options))
}
