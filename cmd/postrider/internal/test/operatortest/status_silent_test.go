package operatortest

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/operate/inspect"
)

func TestStatus_ShowsASilentRelay(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		env := append(d.Env(), "POSTRIDER_RELAY__LEASE=1h")
		clitest.Must(t, env, "migrate", "up")
		renewed := func(ago time.Duration) int64 { return time.Now().Add(-ago).UnixMilli()*2 + 1 }
		for instance, beat := range map[string]int64{"killed": renewed(40 * time.Minute), "slow": renewed(20 * time.Minute), "new": 0, "older": renewed(0)} {
			d.Exec(t, fmt.Sprintf("INSERT INTO outbox_relay (instance, epoch, beat, host, version) VALUES ('%s', 1, %d, 'h', 'v')", instance, beat))
		}
		d.Exec(t, fmt.Sprintf(`UPDATE outbox_relay SET protocol = %d, report = '{"read":"poll","fleet":{}}' WHERE instance <> 'older'`, protocol.Number))
		d.Exec(t, "UPDATE outbox_lane SET owner = 'slow'")
		text := clitest.Must(t, env, "status")
		for _, line := range []string{`RELAY .* READ +STATE`, `killed .* silent for 4\dm.*`, `slow .* alive`, `new .* alive`, `older .* unknown +alive`} {
			if !regexp.MustCompile(`(?m)^  ` + line + `$`).MatchString(text) {
				t.Errorf("no line %q in:\n%s", line, text)
			}
		}
		clitest.Contains(t, text, "it is of another release")
		var got struct{ Databases []inspect.Status }
		clitest.DecodeJSON(t, clitest.Must(t, d.Env(), "status", "--json"), &got) // with the default lease
		relays := map[string]inspect.Relay{}
		for _, r := range got.Databases[0].Relays {
			relays[r.Instance] = r
		}
		if slow := relays["slow"]; !slow.Silent || slow.SilentSeconds < 1199 {
			t.Errorf("relays %+v", relays)
		}
	})
}

func TestStatus_FailsForADamagedReport(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	env := append(d.Env(), "POSTRIDER_RELAY__LEASE=1h")
	clitest.Must(t, env, "migrate", "up")
	d.Exec(t, fmt.Sprintf(`INSERT INTO outbox_relay (instance, epoch, beat, host, version, protocol, report) VALUES ('a', 1, %d, 'h', 'v', %d, '{"read')`,
		time.Now().UnixMilli()*2, protocol.Number))
	d.Exec(t, "UPDATE outbox_lane SET owner = 'a'")
	clitest.Complains(t, env, clitest.ExitFailed, []string{"the state of the relay on h is unknown"}, "status")
}
