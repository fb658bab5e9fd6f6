package endpoint

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

var form = Form{Ports: map[string]string{"x": "1", "bare": ""}, Path: true}

func TestParse(t *testing.T) {
	t.Parallel()
	for raw, want := range map[string]string{
		"x://u:p%2F@w@a, b:2,[::1]/v%2f": "{x u:p%2F%40w [a:1 b:2 [::1]:1] v%2f} true",
		"bare://token@a,b:2":             "{bare token [a b:2] } true",
	} {
		if got := fmt.Sprint(form.Parse(" " + raw + " ")); got != want {
			t.Errorf("%q: %s, want %s", raw, got, want)
		}
	}
	for _, raw := range []string{"x", "y://a", "x://", "x://a,", "x://u:%zz@a", "x://u:p/w@a", "x://a:port", "x://a/path"} {
		if _, ok := (Form{Ports: form.Ports}).Parse(raw); ok {
			t.Errorf("%q is accepted", raw)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("x://u:p@a,[::1]:2/path")
	f.Fuzz(func(t *testing.T, raw string) {
		if u, ok := form.Parse(raw); ok && (len(u.Hosts) == 0 || strings.Contains(strings.Join(u.Hosts, ""), "@")) {
			t.Errorf("%q: hosts %q", raw, u.Hosts)
		}
	})
}

// The brokers' tests connect with valid TLS files. This test pins the values and errors.
func TestFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("file", []byte("nats://a?name=b\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	keep := func(url string) (string, error) { return url, nil }
	failure := func(_ any, err error) string { return fmt.Sprint(err) }
	for _, c := range [][2]string{ // the result, and how it must start
		{fmt.Sprintln(LoadURL("given", "", keep)), "given <nil>"},
		{fmt.Sprintln(LoadURL("", "file", keep)), "nats://a <nil>"},
		{failure(LoadURL("", "gone", keep)), "url_file: open gone"},
		{fmt.Sprintln(Secret("s", "", "given")), "given <nil>"},
		{fmt.Sprintln(Secret("s", "file", "given")), "nats://a?name=b <nil>"},
		{failure(Secret("s", "gone", "")), "s: open gone"},
		{failure(TLS{}.Config("a")), "<nil>"},
		{failure(TLS{CAFile: "gone"}.Config("a")), "tls ca_file: open gone"},
		{failure(TLS{CAFile: "file"}.Config("a")), "tls ca_file file: no certificate in it"},
		{failure(TLS{CertFile: "gone", KeyFile: "gone"}.Config("a")), "tls cert_file: open gone"},
		{failure(LoadRoots("s", "gone")), "s: open gone"},
		{failure(LoadRoots("s", "file")), "s: no certificate in file"},
	} {
		if !strings.HasPrefix(c[0], c[1]) {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
