package sqlops

import (
	"database/sql"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestBlocker_FindsTheWaitOfAMySQLUserWithAnAtSign(t *testing.T) {
	tier.Full(t) // a wait counts after five seconds
	t.Parallel()
	server := testenv.MariaDB(t)
	address, err := url.Parse(server.Database(t))
	testutil.Must(t, err)
	cfg := mysql.NewConfig()
	cfg.Addr, cfg.DBName, cfg.Passwd = server.Addr(), address.Path[1:], testenv.Password
	cfg.User = cfg.DBName + "@x"
	account := "'" + cfg.User + "'@'%'"
	server.Exec(t, "CREATE USER "+account+" IDENTIFIED BY '"+cfg.Passwd+"'; GRANT ALL ON "+cfg.DBName+".* TO "+account)
	defer server.Exec(t, "DROP USER "+account)
	pool, err := sql.Open("mysql", cfg.FormatDSN())
	testutil.Must(t, err)
	defer pool.Close()

	holder, err := pool.Conn(t.Context())
	testutil.Must(t, err)
	defer holder.Close()
	run := func(text string) {
		_, err := holder.ExecContext(t.Context(), text)
		testutil.Must(t, err)
	}
	run("CREATE TABLE outbox (id int)")
	run("LOCK TABLES outbox WRITE")
	var waiter sync.WaitGroup
	defer waiter.Wait()
	defer run("UNLOCK TABLES")
	waiter.Go(func() { _, _ = pool.ExecContext(t.Context(), "DELETE FROM outbox") })

	db := New(pool, outbox.MySQL, outbox.Names{})
	testutil.Within(t, 20*time.Second, "a blocker is named", func() bool { return db.Blocker(t.Context(), false) != "" })
}
