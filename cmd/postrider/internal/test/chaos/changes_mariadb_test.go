//go:build linux

package chaos

import (
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// mariaDBAdmin is the databaseAdmin of MariaDB.
type mariaDBAdmin struct{ s *stage }

func (m mariaDBAdmin) exec(script string) { m.s.maria.Exec(m.s.T, "USE "+m.s.database+";"+script) }

func (m mariaDBAdmin) texts(query string, args ...any) []string {
	all, err := sqldialect.Collect(m.s.Context(), m.s.maria.db, query, args, sqldialect.Value[string])
	if err != nil {
		m.s.Fatal(err)
	}
	return all
}

func (m mariaDBAdmin) backUp() (restore func()) {
	m.s.administrator.writing.Lock()
	defer m.s.administrator.writing.Unlock()
	return m.copyTables(m.texts("SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE'")...)
}

// copyTables copies tables as of one moment. The result puts all copies in their places at
// once. The ids of a copy continue after the highest one that it holds.
func (m mariaDBAdmin) copyTables(tables ...string) (replace func()) {
	each := func(format, separator string) string {
		parts := make([]string, len(tables))
		for i, table := range tables {
			parts[i] = fmt.Sprintf(format, table)
		}
		return strings.Join(parts, separator)
	}
	script := []string{each("CREATE TABLE %[1]s_copy LIKE %[1]s", ";"), "LOCK TABLES " + each("%[1]s READ, %[1]s_copy WRITE", ", ")}
	for _, table := range tables {
		columns := m.texts("SELECT column_name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = ? AND is_generated = 'NEVER'", table)
		script = append(script, fmt.Sprintf("INSERT INTO %[1]s_copy (`%[2]s`) SELECT `%[2]s` FROM %[1]s", table, strings.Join(columns, "`, `")))
	}
	m.exec(strings.Join(script, ";") + "; UNLOCK TABLES")
	return func() {
		m.exec("RENAME TABLE " + each("%[1]s TO %[1]s_old, %[1]s_copy TO %[1]s", ", ") + "; DROP TABLE " + each("%s_old", ", "))
	}
}

func (m mariaDBAdmin) truncate(table string) { m.exec("TRUNCATE " + table) }

// swap waits until nothing changes the table, because MariaDB cannot rename a locked one.
func (m mariaDBAdmin) swap(table string) {
	m.s.administrator.whileDrained(func() { m.copyTables(table)() })
}

func (m mariaDBAdmin) addLogin() string { return m.s.maria.User(m.s.T) }

func (m mariaDBAdmin) dropLogin(name string) { m.exec("REVOKE ALL, GRANT OPTION FROM " + name) }
