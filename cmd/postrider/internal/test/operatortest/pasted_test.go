package operatortest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// namePieces are what shells, logs, flags or the hiding of the password "orders" could take for their own.
var namePieces = []string{
	"'", `"`, `\`, " ", "\n", "\t", "\u00a0", "\u202e", "é", "$(touch marker)", "`touch marker`", "; ", "!", "#", "~", "*",
	"-", "--only", " --schema ", "orders", "postrider ", ": ",
}

var (
	// offered matches a command in double quotes, and one that ends a line of status.
	offered = regexp.MustCompile(`(?m)"(postrider (?:'[^'\n]*'|\\'|[^"'\n])*)"|^  (?:to|only if) [^"\n]*?: (postrider .*)`)
	logged  = regexp.MustCompile(`\\"(postrider .*?)\\"`)
)

// Each command that the terminal, the log or the page offers for an event with a drawn id and topic
// goes through bash. It must run nothing else, succeed, and select what it was offered for.
func TestPrintedCommands_SelectTheirSubjectWhateverItsName(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil {
		tier.Missing(t, "bash", "install it")
	}
	names := []string{"orders", "-NxK3fQp9Zr2", "a'$(touch marker)'b", "orders\n"}
	for random := rand.New(rand.NewPCG(1, 2)); len(names) < tier.Scale(12, 200); {
		name := "n"
		for range 1 + random.IntN(4) {
			piece := namePieces[random.IntN(len(namePieces))]
			name = []string{name + piece, piece + name}[random.IntN(2)]
		}
		names = append(names, name)
	}
	for i, name := range names {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			pasteAll(t, name)
		})
	}
}

// pasteAll makes an event whose id and topic are name block its key, beside an event of another topic.
func pasteAll(t *testing.T, name string) {
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		}
	}))
	t.Cleanup(receiver.Close)
	d, other := clitest.NewFileDB(t), clitest.NewFileDB(t)
	d.CreateFile(t)
	d.Exec(t, "CREATE TABLE events (id text PRIMARY KEY, topic text, key text, body text, created integer, sent integer)")
	_, err := d.Connect(t).ExecContext(t.Context(), "INSERT INTO events VALUES (?1, ?1, 'k', '1', unixepoch(), NULL), ('other', 'other', 'k', '1', unixepoch() + 1, NULL)", name)
	testutil.Must(t, err)
	env := []string{"POSTRIDER_CONFIG=" + clitest.PutFile(t, t.TempDir(), "postrider.yaml", fmt.Sprintf(`
databases:
- {name: blog, url: %q}
- {name: shop, url: %q, table: events, columns: {id: id, topic: topic, key: key, payload: body, created_at: created, accept_disorder: true, sent: {column: sent, as: time}}}
brokers: [{url: "http://app:orders@%s/?allow_private=127.0.0.1/32"}]
admin: {listen: "127.0.0.1:0"}`, other.Migrated(t).URL, d.URL, receiver.Listener.Addr()))}
	clitest.Must(t, env, "migrate", "up")
	r := clitest.StartRelay(t, env)
	clitest.Eventually(t, func() bool { return strings.Count(r.Errors.String(), "key blocked") == 2 }, r.Errors.String)
	clitest.Program(t, env, "pause", "--only", "shop", "--topic", name) // refused for a pattern

	var answer string
	clitest.Eventually(t, func() bool { // the log comes before the row is marked
		_, answer = clitest.Get(t, "http://"+clitest.AdminAddress(t, r)+"/api/event?database=shop&id="+url.QueryEscape(name))
		return strings.Contains(answer, `"held":"blocked"`)
	}, func() string { return answer })
	var page struct{ Reasons []struct{ Hint string } }
	clitest.DecodeJSON(t, answer, &page)
	var commands []string
	find := func(text string, least int) {
		found := offered.FindAllStringSubmatch(text, -1)
		if len(found) < least {
			t.Errorf("%q: fewer than %d commands in:\n%s", name, least, text)
		}
		for _, match := range found {
			commands = append(commands, match[1]+match[2])
		}
	}
	var hints string
	for _, reason := range page.Reasons {
		hints += reason.Hint + "\n"
	}
	find(hints, 2)
	find(clitest.Program(t, env, "status").Out, 2)
	find(clitest.Program(t, env, "why", "--", name).Out, 2)
	for _, match := range logged.FindAllStringSubmatch(r.Errors.String(), -1) {
		commands = append(commands, match[1])
	}
	slices.Sort(commands)
	for _, command := range slices.Compact(commands) {
		if !strings.Contains(command, "--all") && !strings.Contains(command, " other") {
			paste(t, env, command, name)
		}
	}
}

// paste lets bash split a command, and runs its words without changing anything.
func paste(t *testing.T, env []string, command, name string) {
	shell := exec.CommandContext(t.Context(), "bash", "-c", `postrider() { printf '%s\0' "$@"; }`+"\n"+command)
	shell.Dir = t.TempDir()
	out, err := shell.CombinedOutput()
	if left, _ := os.ReadDir(shell.Dir); err != nil || len(left) > 0 {
		t.Fatalf("%s: %v, %s, left %v", command, err, out, left)
	}
	args := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
	var result struct {
		Plan   struct{ Topics map[string]int }
		Target struct{ Name string }
	}
	switch args[0] {
	case "retry", "skip", "cancel", "resume":
		testutil.Must(t, json.Unmarshal([]byte(clitest.Must(t, env, append(args, "--dry-run", "--json")...)), &result))
		if (len(result.Plan.Topics) != 1 || result.Plan.Topics[name] != 1) && result.Target.Name != name {
			t.Errorf("%s selects %+v, want %q", command, result, name)
		}
	case "why", "events":
		if clitest.Must(t, env, args...); args[0] == "why" && !slices.Contains(args, name) {
			t.Errorf("%s has the words %q, want %q among them", command, args, name)
		}
	}
}
