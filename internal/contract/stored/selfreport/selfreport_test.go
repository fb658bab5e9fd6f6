package selfreport_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
)

// stored returns a report as another relay reads it, and the length of its text.
func stored(t *testing.T, r selfreport.Report) (selfreport.Report, int) {
	t.Helper()
	text := r.Encode()
	if strings.ContainsFunc(text, func(c rune) bool { return c > '~' }) {
		t.Errorf("%s is not ASCII", text)
	}
	read, err := selfreport.Decode(driver.Member{Protocol: protocol.Number, Beat: 1, Report: text})
	if err != nil {
		t.Fatal(err)
	}
	return read, len(text)
}

func TestEncode_KeepsEveryCharacter(t *testing.T) {
	report := selfreport.Report{
		Error: "no\nprivilège 🐎\x00", Unreachable: []string{"ab"}, Fleet: &selfreport.Announcement{},
		Outages: []selfreport.Outage{{Broker: "a b", Topics: []string{"t"}}},
	}
	if got, _ := stored(t, report); !reflect.DeepEqual(got, report) {
		t.Errorf("got %+v", got)
	}
}

func TestEncode_ShortensALargeReport(t *testing.T) {
	topics := slices.Repeat([]string{strings.Repeat("t", 255)}, 500)
	got, length := stored(t, selfreport.Report{
		NoRoute: topics, Drains: slices.Repeat([]selfreport.Drain{{Copies: topics[0]}}, 1000), Fleet: &selfreport.Announcement{},
		Outages: slices.Repeat([]selfreport.Outage{{Cause: "refused", Topics: topics}}, 9),
	})
	if length > 64<<10 || !got.Partial || len(got.NoRoute) == 0 || got.Outages[0].Cause != "refused" {
		t.Errorf("%d bytes: %+v", length, got)
	}
}

func TestDecode_TakesNoUnreadableReportForAHealthyOne(t *testing.T) {
	healthy := selfreport.Report{Fleet: &selfreport.Announcement{}}.Encode()
	for _, m := range []driver.Member{
		{Protocol: protocol.Number, Beat: 1},
		{Protocol: protocol.Number, Beat: 1, Report: "{}"},
		{Protocol: protocol.Number, Beat: 1, Report: healthy[:len(healthy)-1]},
		{Protocol: protocol.Number + 1, Beat: 1, Report: healthy},
		{Beat: 1},
		{},
	} {
		if _, err := selfreport.Decode(m); err == nil {
			t.Errorf("%+v was read", m)
		}
	}
}
