//go:build unix

package handlercases

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	_ "modernc.org/sqlite" // the outbox's driver

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// patience is how long only a failing test waits.
const patience = 5 * time.Minute

type testCase struct {
	Name, Log, Status, Why string
	Usual, Refused         bool
	Options, Beside        map[string]string
	Config                 string
	Passes                 []pass
	Events                 []script
	TotalCalls             int `json:"total_calls"`
}

type script struct {
	Row, Fields                     map[string]any
	After, Crashes                  int
	Later                           bool
	Calls                           []string
	Always, Ends, Error             string
	Times, Used, Timeouts, Attempts int
}

type event struct {
	script
	calls atomic.Int32
}

// Run tests the application that the command line starts. Call it from a sibling of this package.
func Run(t *testing.T, commandLine ...string) {
	t.Helper()
	run(t, commandLine, false)
}

func run(t *testing.T, commandLine []string, embedded bool) {
	t.Helper()
	text, err := os.ReadFile("../../../sdk/vectors/handlers.json")
	testutil.Must(t, err)
	var cases []testCase
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	testutil.Must(t, decoder.Decode(&cases))
	if embedded {
		cases = slices.DeleteFunc(cases, needsChild)
	}
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			if !c.Usual {
				tier.Full(t)
			}
			t.Parallel()
			w := newWorld(t, c.Events)
			w.embedded = embedded
			w.writeFiles(c)
			w.launch(commandLine, c.Options)
			if c.Beside != nil {
				w.rollOut(commandLine, c)
			}
			w.check(c)
		})
	}
}

// world is the outbox and the application of one case.
type world struct {
	t            *testing.T
	dir, command string
	db           *sql.DB
	events       map[string]*event // by id
	later        []string          // the ids of those that are written during a rollout
	hangs        atomic.Bool       // some call does
	rollsOut     atomic.Bool
	app          *application
	embedded     bool // the relay runs in the application's process
}

func newWorld(t *testing.T, scripts []script) *world {
	t.Helper()
	w := &world{t: t, dir: t.TempDir(), command: testenv.Command(t), events: map[string]*event{}}
	_, err := w.postrider("migrate", "up")
	testutil.Must(t, err)
	w.db, err = sql.Open("sqlite", filepath.Join(w.dir, "shop.db")+"?_pragma=busy_timeout(180000)")
	testutil.Must(t, err)
	t.Cleanup(func() { testutil.Must(t, w.db.Close()) })
	for _, s := range scripts {
		for range max(s.Times, 1) {
			id := outbox.NewID().String()
			w.events[id] = &event{script: s}
			if s.Later {
				w.later = append(w.later, id)
			} else {
				w.insert(id, s)
			}
		}
	}
	return w
}

func (w *world) postrider(args ...string) (string, error) {
	cmd := exec.CommandContext(w.t.Context(), w.command, append(args, "--database=sqlite:shop.db")...)
	cmd.Dir = w.dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (w *world) insert(id string, s script) {
	row := map[string]any{"event_id": id, "topic": "orders", "payload": "{}", "attempts": s.Used}
	if s.Crashes > 0 {
		// No relay may see the row without its count.
		_, err := w.db.ExecContext(w.t.Context(), fmt.Sprintf(`CREATE TRIGGER "crashed %[1]s" AFTER INSERT ON outbox WHEN new.event_id = '%[1]s'
			BEGIN INSERT OR REPLACE INTO outbox_failure VALUES (new.id, '{"crashes":{"sends":%[2]d}}'); END`, id, s.Crashes))
		testutil.Must(w.t, err)
		row["last_error"] = "sent alone after a crash"
	}
	maps.Copy(row, s.Row)
	text, err := json.Marshal(row)
	testutil.Must(w.t, err)
	columns := slices.Collect(maps.Keys(row))
	statement := fmt.Sprintf("INSERT INTO outbox (%s) VALUES (?1 ->> '%s')", strings.Join(columns, ", "), strings.Join(columns, "', ?1 ->> '"))
	_, err = w.db.ExecContext(w.t.Context(), statement, string(text))
	testutil.Must(w.t, err)
}

func (w *world) launch(commandLine []string, given map[string]string) {
	app := &application{t: w.t, dir: w.dir}
	w.app = app
	server := httptest.NewServer(http.HandlerFunc(w.handle))
	w.t.Cleanup(server.Close)
	options := map[string]string{"database": "sqlite:shop.db", "command": w.command}
	maps.Copy(options, given)
	w.app.args = append(slices.Clone(commandLine), server.URL)
	for name, value := range options {
		w.app.args = append(w.app.args, name+"="+value)
	}
	w.app.start()
	w.t.Cleanup(func() {
		app.kill(true)
		if w.t.Failed() {
			w.t.Logf("the application printed:\n%s", &app.output)
		}
	})
}

// handle plays one call of the application's handler.
func (w *world) handle(answer http.ResponseWriter, r *http.Request) {
	var fields map[string]any
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the application was killed
	}
	err = json.Unmarshal(body, &fields)
	id := fmt.Sprint(fields["id"])
	e := w.events[id]
	if err != nil || e == nil || fields["source"] == "" || fields["created"] == nil {
		w.t.Errorf("the handler got %s (error: %v)", body, err)
		return
	}
	wanted := maps.Clone(e.Row)
	maps.Copy(wanted, e.Fields)
	for name, want := range wanted {
		if !reflect.DeepEqual(fields[name], want) {
			w.t.Errorf("the handler got the %s %v, want %v", name, fields[name], want)
		}
	}
	action, n := e.Always, int(e.calls.Add(1))
	if n <= len(e.Calls) {
		action = e.Calls[n-1]
	}
	for r.Context().Err() == nil && w.holdsBack(id, e) {
		time.Sleep(10 * time.Millisecond)
	}
	switch action {
	case "await_hang":
		if !w.hangs.Load() {
			fmt.Fprint(answer, "retry_later")
		}
	case "hang":
		w.hangs.Store(true)
		<-r.Context().Done()
	case "outlast":
		for r.Context().Err() == nil && !strings.Contains(w.app.latestOutput(), "stopping: waiting") {
			time.Sleep(10 * time.Millisecond)
		}
	case "kill_relay":
		w.app.killRelay()
		for r.Context().Err() == nil && strings.Count(w.app.latestOutput(), "relay started") < 2 {
			time.Sleep(10 * time.Millisecond)
		}
	case "miss_relay":
		w.app.killRelay()
		time.Sleep(100 * time.Millisecond) // within the pause before a restart, whose beginning Java does not log
	case "kill", "kill_both":
		w.app.kill(action == "kill_both")
	default:
		fmt.Fprint(answer, action)
	}
}

// holdsBack reports whether a call must wait for timeouts or for the delivery of other events.
func (w *world) holdsBack(id string, e *event) bool {
	awaitsOthers := e.After > 0 && (w.count("outbox_delivered") < e.After || w.rollsOut.Load())
	return w.state(id).failures() < e.Timeouts || awaitsOthers
}

type state struct {
	place, lastError string
	attempts         int
}

func (w *world) state(id string) (s state) {
	const query = `
		SELECT iif(held = 'blocked', held, 'waiting'), coalesce(last_error, ''), attempts FROM outbox WHERE event_id = ?1
		UNION ALL SELECT 'dead', cause, attempts FROM outbox_dead WHERE event_id = ?1
		UNION ALL SELECT 'delivered', '', attempts FROM outbox_delivered WHERE event_id = ?1`
	if err := w.db.QueryRow(query, id).Scan(&s.place, &s.lastError, &s.attempts); err != nil {
		s.lastError = err.Error()
	}
	return s
}

// failures returns how many failures have used no attempt.
func (s state) failures() (n int) {
	_, _ = fmt.Sscanf(strings.Replace(s.lastError, "once", "1", 1), "failed %d", &n) // any other text means none
	return n
}

func (w *world) check(c testCase) {
	if len(c.Passes) > 0 {
		w.checkPasses(c.Passes)
	} else {
		w.awaitRelay(c)
	}
	for id, e := range w.events {
		s, calls := w.state(id), int(e.calls.Load())
		wrongCalls := e.Always == "" && calls != len(e.Calls)
		if s.place != e.Ends || s.attempts != e.Attempts || wrongCalls {
			w.t.Errorf("%+v after %d calls, want %+v", s, calls, e.script)
		}
	}
	if !strings.Contains(w.app.output.String(), c.Log) {
		w.t.Errorf("want the text %q", c.Log)
	}
	if total := w.totalCalls(); c.TotalCalls > 0 && total != c.TotalCalls {
		w.t.Errorf("%d calls, want %d", total, c.TotalCalls)
	}
}

// awaitRelay waits until a relay that keeps running has done what the case says.
func (w *world) awaitRelay(c testCase) {
	t := w.t
	started := func() bool { return strings.Contains(w.app.output.String(), "application started") }
	if len(w.events) == 0 {
		testutil.Within(t, patience, "the start", func() bool { return started() || w.app.hasExited() })
		if started() == c.Refused {
			t.Errorf("started: %t, want %t", started(), !c.Refused)
		}
	}
	if c.Status != "" {
		w.awaitOutput(c.Status, "status")
	}
	for id, e := range w.events {
		w.awaitEnd(id, e)
		if c.Why != "" && e.Ends == "waiting" {
			w.awaitOutput(c.Why, "why", id)
		}
	}
}

// awaitOutput repeats a command until it prints a text.
func (w *world) awaitOutput(text string, args ...string) {
	testutil.Within(w.t, patience, args[0]+" says "+text, func() bool {
		time.Sleep(200 * time.Millisecond) // each look starts a process
		out, _ := w.postrider(args...)     // it fails once it has found a problem
		return strings.Contains(out, text)
	})
}

// awaitEnd restarts the application until an event has reached its state.
func (w *world) awaitEnd(id string, e *event) {
	testutil.Within(w.t, patience, fmt.Sprintf("%+v", e.script), func() bool {
		if w.app.hasExited() {
			w.app.start()
		}
		s := w.state(id)
		reached := s.place == e.Ends && strings.Contains(s.lastError, e.Error)
		if !reached && s.place != "waiting" {
			w.t.Fatalf("%+v, want %+v", s, e.script)
		}
		return reached && int(e.calls.Load()) >= len(e.Calls)
	})
}
