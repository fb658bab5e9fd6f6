package reference

import (
	"reflect"
	"strings"
	"testing"
	"testing/fstest"
)

func brokerWith(entries string) fstest.MapFS {
	return fstest.MapFS{"broker/x/config.go": {Data: []byte(`package x
type Config struct {
	// MaxAge limits the age.
	MaxAge int
	Stream Stream
	Bare int
}
type Stream struct {
	// Name is the stream to which
	// MaxAge applies.
	Name string
}
func (c *Config) options() options.Set {
	return options.Set{` + entries + `}
}`)}}
}

func TestBrokerOptions_ComeFromComments(t *testing.T) {
	t.Parallel()
	got, err := brokerOptions(brokerWith(`
		"max_age": options.Number(&c.MaxAge),
		"stream": options.Text(&c.Stream.Name),
		// Has its own comment.
		"own": options.Number(&c.Bare),
		options.Other: refuse,
	`), "x")
	want := [][]string{{"`max_age`", "Limits the age."}, {"`stream`", "The stream to which `max_age` applies."}, {"`own`", "Has its own comment."}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestBrokerOptions_NeedADescription(t *testing.T) {
	t.Parallel()
	_, err := Configuration(brokerWith(`"bare": options.Number(&c.Bare)`))
	if err == nil || !strings.Contains(err.Error(), "broker/x: option bare has no description") {
		t.Errorf("got %v", err)
	}
}

func TestSettingRows_LeaveOutUnexportedFields(t *testing.T) {
	t.Parallel()
	type section struct {
		Name string `yaml:"name" default:"a" doc:"The name."`
		_    bool
	}
	got := settingRows("", reflect.TypeFor[section]())
	if want := [][]string{{"`name`", "string", "`a`", "The name."}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSettingRows_ListAnEmbeddedStructOnce(t *testing.T) {
	t.Parallel()
	type Shared struct {
		Broker string `yaml:"broker"`
	}
	type Own struct {
		Name string `yaml:"name"`
	}
	type branch struct {
		Own
		Shared
	}
	type section struct {
		Shared
		Branches []branch `yaml:"branches"`
	}
	var names []string
	for _, row := range settingRows("", reflect.TypeFor[section]()) {
		names = append(names, row[0])
	}
	if got := strings.Join(names, " "); got != "`broker` `branches` `branches.name`" {
		t.Errorf("got %s", got)
	}
}

func TestTable_ShowsPlainTextLiterally(t *testing.T) {
	t.Parallel()
	var p page
	p.table([][]string{{prose("Pass --dry-run or \"a|b\";\n* matches tenant_* and x.{key}.")}}, "Meaning")
	const want = "\n| Meaning |\n|---|\n| Pass `--dry-run` or `a\\|b`; `*` matches `tenant_*` and `x.{key}`. |\n"
	if p.String() != want {
		t.Errorf("got %q, want %q", p.String(), want)
	}
}
