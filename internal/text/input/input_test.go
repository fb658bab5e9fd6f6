package input

import (
	"bytes"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
)

const day = 24 * time.Hour

var durations = map[string]time.Duration{
	"0": 0, "500ms": 500 * time.Millisecond, "1h0m0s": time.Hour, "-5m": -5 * time.Minute, "1.5µs": 1500,
	"7d": 7 * day, "7D": 7 * day, "1.5d": 36 * time.Hour, "2w": 14 * day, "1d12h": 36 * time.Hour, "+1d": day, "-1d": -day,
	"2d 3h": 51 * time.Hour, "5m 30s": 330 * time.Second, "1H30M": 90 * time.Minute, "90 seconds": 90 * time.Second,
	"1 day, 2 hours and 1 min": 26*time.Hour + time.Minute, "PT30S": 30 * time.Second, "P1DT5M": day + 5*time.Minute,
	` "10s"` + "\r\n": 10 * time.Second,
}

func TestDuration(t *testing.T) {
	for text, want := range durations {
		if got, err := Duration(text); got != want || err != nil {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", "30", "d", "P", "PT", "P1M", "1M", "1 month", "1y", "1,5h", "1h30", "--1h", "1h-5m", "213504d", "106751d 106751d"} {
		if got, err := Duration(text); err == nil {
			t.Errorf("%q: %s", text, got)
		}
	}
}

var now = time.Date(2026, 12, 25, 18, 30, 0, 0, time.UTC)

func TestTime_Absolute(t *testing.T) {
	want := time.Date(2026, 12, 25, 18, 0, 0, 0, time.UTC)
	for _, text := range []string{
		"2026-12-25T18:00:00Z", "2026-12-25t18:00:00z", "2026-12-25 18:00:00", "2026-12-25 18:00", "2026/12/25 18:00:00",
		"2026-12-25 18:00:00 UTC", "2026-12-25T19:00:00.000+01:00", "2026-12-25 19:00:00+01", "2026-12-25 12:30:00 -0530",
		"2026-12-25 19:00:00 +0100 CET m=+0.01", "2026-12-25 18:00:00,000", "'2026-12-25 18:00:00'",
		"1798221600", "@1798221600", "1798221600000", "1798221600.0", "Fri, 25 Dec 2026 18:00:00 GMT", "Fri Dec 25 18:00:00 UTC 2026",
		"30m ago", "now-30m",
	} {
		for _, direction := range []Direction{Past, Future} {
			if got, err := Time(text, now, direction); !got.Equal(want) || err != nil {
				t.Errorf("%q: %s, %v", text, got, err)
			}
		}
	}
}

func TestTime_FromNow(t *testing.T) {
	for text, want := range map[string][2]time.Duration{
		"7d": {-7 * day, 7 * day}, "+1h": {-time.Hour, time.Hour}, "now": {0, 0}, "in 2 days": {2 * day, 2 * day},
		"18:00:00 UTC": {-30 * time.Minute, day - 30*time.Minute}, "19:30": {time.Hour - day, time.Hour},
		"2026-12-26": {330 * time.Minute, 330 * time.Minute}, "2026-12-25T18:30:00.25Z": {time.Second / 4, time.Second / 4},
	} {
		for i, direction := range []Direction{Past, Future} {
			if got, err := Time(text, now, direction); got.Sub(now) != want[i] || err != nil {
				t.Errorf("%q in direction %d: %s, %v", text, direction, got, err)
			}
		}
	}
}

func TestTime_RefusesWhatIsAmbiguousOrImpossible(t *testing.T) {
	for _, text := range []string{
		"", "UTC", "noon", "30", "-1h", "01/02/2026", "25.12.2026", "2026-02-30", "2026-13-01", "2026-12-25 24:00", "2026-12-25 18:60",
		"2026-12-25 18:00 CET", "2026-12-25 6:00 PM", "2026-12-2518:00", "2026-12-25T18:00:00 01:00", "20261225",
	} {
		if got, err := Time(text, now, Past); err == nil {
			t.Errorf("%q: %s", text, got)
		}
	}
}

const id = "0190c8e2-7b3a-7def-8123-456789abcdef"

func TestUUID(t *testing.T) {
	for _, text := range []string{id, strings.ToUpper(id), "{" + id + "}", "urn:uuid:" + id, `"` + id + `" `, strings.ReplaceAll(id, "-", "")} {
		if got, err := UUID(text); got.String() != id || err != nil {
			t.Errorf("%q: %s, %v", text, got, err)
		}
		if _, short := ParseShortID(text); short {
			t.Errorf("%q is taken as shortened", text)
		}
	}
}

func TestShortID(t *testing.T) {
	for text, want := range map[string]bool{
		"…456789abcdef": true, "...456789ABCDEF": true, "456789abcdef": true, "0190c8e2": true, "0190c8e2-...": true,
		"…0190c8e2": false, "456789abcdef…": false, "7b3a-7def": false,
	} {
		if short, ok := ParseShortID(text); !ok || short.Matches(id) != want {
			t.Errorf("%q: shortened %t, want a match %t", text, ok, want)
		}
	}
	for _, text := range []string{"", "…", "123456789012", "abc", "seventeen"} {
		if _, ok := ParseShortID(text); ok {
			t.Errorf("%q is taken as shortened", text)
		}
	}
}

func TestReadSecret_InEveryEncoding(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	for _, content := range []string{`"é"`, "\ufeff\"é\"\r\n", "\xff\xfe\"\x00\xe9\x00\"\x00\r\x00\n\x00", "\xfe\xff\x00\"\x00\xe9\x00\""} {
		testutil.Must(t, os.WriteFile(file, []byte(content), 0o600))
		if got, err := ReadSecret(file); got != `"é"` || err != nil {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}

func TestReadFile_RefusesWhatItWouldHaveToChange(t *testing.T) {
	file := filepath.Join(t.TempDir(), "text")
	for name, content := range map[string]string{
		"ISO 8859-1": "caf\xe9", "the same after a mark": "\ufeffcaf\xe9", "UTF-16 without a mark": "a\x00b\x00",
		"half a pair": "\xff\xfe\x3d\xd8a\x00", "an odd length": "\xff\xfea\x00b", "UTF-32": "\xff\xfe\x00\x00a\x00\x00\x00",
	} {
		testutil.Must(t, os.WriteFile(file, []byte(content), 0o600))
		if got, err := ReadFile(file); !errors.Is(err, errNotText) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	testutil.Must(t, os.WriteFile(file, []byte("\ufeffa\ufffd"), 0o600))
	if got, err := ReadFile(file); string(got) != "a\ufffd" || err != nil {
		t.Errorf("a replacement character in UTF-8: %q, %v", got, err)
	}
}

// FuzzValues checks that what Postrider prints of an accepted value is read as the same value.
func FuzzValues(f *testing.F) {
	for text := range durations {
		f.Add(text)
	}
	f.Add("2026-12-25 19:00:00.5 +0100 CET")
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := Duration(text); err == nil {
			if again, err := Duration(d.String()); again != d || err != nil {
				t.Errorf("%q: %s, then %s, %v", text, d, again, err)
			}
		}
		if at, err := Time(text, now, Future); err == nil && at.Year() >= 0 && at.Year() <= 9999 {
			if again, err := Time(at.Format(time.RFC3339Nano), now, Past); !again.Equal(at) || err != nil {
				t.Errorf("%q: %s, then %s, %v", text, at, again, err)
			}
		}
		if strict, err := time.Parse(time.RFC3339, text); err == nil && strict.Format(time.RFC3339Nano) == text && strings.HasSuffix(text, "Z") {
			if at, err := Time(text, now, Past); !at.Equal(strict) || err != nil {
				t.Errorf("%q: %s, %v", text, at, err)
			}
		}
	})
}

func TestFiles_HaveASizeLimit(t *testing.T) {
	t.Parallel()
	sized := func(size int64) string {
		name := filepath.Join(t.TempDir(), "file")
		testutil.Must(t, os.WriteFile(name, bytes.Repeat([]byte("a"), int(size)), 0o600))
		return name
	}
	for reader, c := range map[string]struct {
		limit int64
		read  func(string) error
	}{
		"ReadBytes":          {maxFile, func(name string) error { _, err := ReadBytes(name); return err }},
		"ReadFile":           {maxFile, func(name string) error { _, err := ReadFile(name); return err }},
		"ReadSecret":         {maxSecret, func(name string) error { _, err := ReadSecret(name); return err }},
		"CheckSize":          {maxFile, CheckSize},
		"CheckPostgresFiles": {maxFile, func(name string) error { return CheckPostgresFiles("postgres:///db?sslkey=" + url.QueryEscape(name)) }},
	} {
		if err := errors.Join(c.read(sized(c.limit)), c.read(os.DevNull)); err != nil {
			t.Errorf("%s within the limit: %v", reader, err)
		}
		oversized := []string{sized(c.limit + 1)}
		if runtime.GOOS != "windows" {
			oversized = append(oversized, "/dev/zero")
		}
		for _, name := range oversized {
			if err := c.read(name); !errors.Is(err, errTooLarge) || !strings.Contains(err.Error(), name) {
				t.Errorf("%s(%s): %v, want too large with the file's name", reader, name, err)
			}
		}
	}
}
