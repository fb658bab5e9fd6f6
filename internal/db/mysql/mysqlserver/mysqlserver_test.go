package mysqlserver

import (
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// S08: before these versions a server forgets its counter when it restarts, and ids
// come back.
func TestS08_VersionsBelowTheFloorAreRefused(t *testing.T) {
	for text, ok := range map[string]bool{
		"8.4.2": true, "8.0.16": true, "8.0.36-28.1": true, "9.1.0": true, "8.0.15": false, "5.7.44-log": false,
		"10.6.0-MariaDB": true, "5.5.5-10.11.6-MariaDB-1:10.11.6+maria~deb12-log": true, "11.4.2-MariaDB": true,
		"10.5.23-MariaDB": false, "5.5.5-10.2.3-MariaDB": false, "strange": false,
	} {
		v := ParseVersion(text)
		if (v.Product() == "MariaDB") != strings.Contains(text, "MariaDB") {
			t.Errorf("%s: taken for %s", text, v)
		}
		if err := v.Check(); (err == nil) != ok || err != nil && errclass.HintOf(err) == "" {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestVersion_RefusesAlter(t *testing.T) {
	for _, c := range []struct {
		version, mode string
		want          bool
	}{
		{"8.0.19", "STRICT_TRANS_TABLES,NO_ZERO_DATE", true},
		{"8.0.23-log", "NO_ZERO_DATE", true},
		{"8.0.19", "STRICT_TRANS_TABLES,NO_ZERO_IN_DATE", false},
		{"8.0.24", "NO_ZERO_DATE", false},
		{"5.5.5-10.6.1-MariaDB", "NO_ZERO_DATE", false},
	} {
		if got := ParseVersion(c.version).RefusesAlter(c.mode); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func serverError(number uint16, state, message string) *mysql.MySQLError {
	return &mysql.MySQLError{Number: number, SQLState: [5]byte([]byte(state)), Message: message}
}

func TestMessage_KeepsTheTextAndDropsValues(t *testing.T) {
	for want, e := range map[string]*mysql.MySQLError{
		"FUNCTION shop.SHA1 does not exist":        serverError(1305, "42000", "FUNCTION shop.SHA1 does not exist"),
		"Invalid default value for 'created_at'":   serverError(1067, "42000", "Invalid default value for 'created_at'"),
		"Duplicate entry …":                        serverError(1062, "23000", "Duplicate entry 'it's a secret' for key 'PRIMARY'"),
		"Incorrect string value: … at row 1":       serverError(1366, "HY000", "Incorrect string value: 'secret' for column `t`.`c` at row 1"),
		"Cut off at …":                             serverError(1064, "42000", "Cut off at 'secret"),
		"Long …":                                   serverError(1064, "42000", "Long 'it's "+strings.Repeat("secret", 90)),
		"raised by a trigger or a stored function": serverError(1644, "22000", "secret"),
	} {
		if got := Message(e); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func FuzzMessage(f *testing.F) {
	f.Add("a'b", "\"c`")
	f.Fuzz(func(t *testing.T, before, after string) {
		got := Message(serverError(1292, "22007", "Incorrect value: '"+before+"c4nary"+after+"' at row 1"))
		if strings.Contains(got, "c4nary") || !strings.HasPrefix(got, "Incorrect value: ") {
			t.Errorf("got %q", got)
		}
	})
}
