package connstr

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// accepts checks the URL that each text becomes, and that this URL then stays as it is.
func accepts(t *testing.T, parse func(string) (Parsed, error), cases [][2]string) {
	t.Helper()
	for _, c := range cases {
		got, err := parse(c[0])
		if got.URL != c[1] || err != nil {
			t.Errorf("%q:\n got %s, %v\nwant %s", c[0], got.URL, err, c[1])
		}
		if again, err := parse(c[1]); again.URL != c[1] || err != nil {
			t.Errorf("%q is read again as %s, %v", c[1], again.URL, err)
		}
	}
}

func refuses(t *testing.T, parse func(string) (Parsed, error), cases [][2]string) {
	t.Helper()
	for _, c := range cases {
		if got, err := parse(c[0]); err == nil || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%q: %s, %v; want an error with %q", c[0], got.URL, err, c[1])
		}
	}
}

func TestDatabase_Postgres(t *testing.T) {
	const plain = "postgres://u:p@db:5432/shop"
	accepts(t, Database, [][2]string{
		{"PostgreSQL://u:p@db:5432/shop", plain},
		{"\ufeff \"" + plain + "\"\r\n", plain},
		{"export DATABASE_URL='" + plain + "'", plain},
		{"psql '" + plain + "'", plain},
		{plain + "?schema=public&connection_limit=5&pgbouncer=true&pool_timeout=2", plain},
		{"postgresql+asyncpg://u:p@db:5432/shop?prepared_statement_cache_size=0", plain},
		{"postgis://u:p@db:5432/shop?pool=5&encoding=unicode", plain},
		{plain + "?serverVersion=16&charset=utf8&pool_max_conns=10&x-migrations-table=m", plain},
		{"jdbc:postgresql://db:5432/shop?user=u&password=p&currentSchema=a&defaultRowFetchSize=1", plain},
		{"jdbc:postgresql://db/shop?ApplicationName=a&options=-c+a%3Db", "postgres://db/shop?application_name=a&options=-c%20a%3Db"},
		{"ecto://u:p@db:5432/shop?pool_size=10", plain},
		{"jdbc:aws-wrapper:postgresql://db:5432/shop?user=u&password=p&wrapperPlugins=failover", plain},
		{plain + "?variables[statement_timeout]=5s&variables%5Block_timeout%5D=1s", plain},
		{"jdbc:postgresql:shop", "postgres://localhost/shop"},
		{"host=db port=5432 user=u password=p dbname=shop", plain},
		{"host = db\n port=5432 user=u password='a \\'b;' dbname=shop TimeZone=UTC", "postgres://u:a%20%27b%3B@db:5432/shop?TimeZone=UTC"},
		{"password=a;b host=::1 dbname=shop", "postgres://:a%3Bb@[::1]/shop"},
		{"host=/run/postgresql port=5433 dbname=shop", "postgres:///shop?host=/run/postgresql&port=5433"},
		{"host=a,b port=1,2 dbname=shop", "postgres:///shop?host=a,b&port=1,2"},
		{"Host=db;Port=5432;Database=shop;Username=u;Password=p;Maximum Pool Size=9;", plain},
		{`Server=db; Port=5432; Database=shop; User Id=u; Password="a;""b"`, "postgres://u:a%3B%22b@db:5432/shop"},
		{"pgsql:host=db;port=5432;dbname=shop;user=u;password=p", plain},
		{plain + "?aws_iam=true", plain + "?aws_iam=true"},
	})
}

func TestDatabase_MySQL(t *testing.T) {
	const plain = "mysql://u:p@db:3306/shop"
	accepts(t, Database, [][2]string{
		{"MariaDB://u:p@db:3306/shop", plain},
		{"mysql2://u:p@db:3306/shop?pool=5&encoding=utf8mb4&reconnect=true", plain},
		{"trilogy://u:p@db:3306/shop", plain},
		{"mysql+pymysql://u:p@db:3306/shop?charset=utf8mb4", plain},
		{"jdbc:mariadb://db:3306/shop?user=u&password=p&serverTimezone=UTC", plain},
		{"u:p@tcp(db:3306)/shop?parseTime=true&loc=Local", plain},
		{"mysql://u:p@tcp(db:3306)/shop", plain},
		{"mysql:a%41/@b@tcp(db)/shop", "mysql://mysql:a%2541%2F%40b@db/shop"},
		{"u:p@(db:3306)/shop", plain},
		{"mysql://u:p@(db:3306)/shop", plain},
		{"jdbc:aws-wrapper:mysql://db:3306/shop?user=u&password=p", plain},
		{plain + "?variables[sql_mode]=TRADITIONAL", plain},
		{"u:p@/shop", "mysql://u:p@127.0.0.1/shop"},
		{"u@unix(/run/my.sock)/shop", "mysql://u@localhost/shop?socket=/run/my.sock"},
		{"mysql+mysqldb://u@/shop?unix_socket=/run/my.sock", "mysql://u@/shop?socket=/run/my.sock"},
		{"Server=db;Port=3306;Database=shop;Uid=u;Pwd=p", plain},
		{"mysql:host=db;port=3306;dbname=shop;user=u;password=p", plain},
	})
}

func TestDatabase_UnencodedPasswords(t *testing.T) {
	for password, want := range map[string]string{
		"p@ss": "p%40ss", "p/ss": "p%2Fss", "100%": "100%25", "p%40ss": "p%40ss", "12/ab": "12%2Fab", "a@b/c": "a%40b%2Fc",
		"a?b#c": "a%3Fb%23c", "12?a=b": "12%3Fa%3Db", "a b+c": "a%20b%2Bc", "[a]:b,c": "%5Ba%5D%3Ab%2Cc",
	} {
		for _, scheme := range []string{"postgres", "mysql"} {
			accepts(t, Database, [][2]string{{scheme + "://u:" + password + "@db:1/shop", scheme + "://u:" + want + "@db:1/shop"}})
		}
	}
	accepts(t, Database, [][2]string{
		{"postgres://u@server:p@db/shop", "postgres://u%40server:p@db/shop"},
		{"jdbc:postgresql://db:1/shop?user=u@server&password=p@s/s+", "postgres://u%40server:p%40s%2Fs%2B@db:1/shop"},
	})
}

func TestDatabase_TLS(t *testing.T) {
	const pg, my = "postgres://db/shop", "mysql://db/shop"
	accepts(t, Database, [][2]string{
		{pg + "?sslMode=VERIFY_FULL", pg + "?sslmode=verify-full"},
		{pg + "?ssl=true", pg + "?sslmode=verify-full"},
		{pg + "?sslmode=require&ssl=true", pg + "?sslmode=require"},
		{my + "?ssl=true&ssl_cert=c.pem&ssl_key=k.pem", my + "?ssl-mode=VERIFY_IDENTITY&ssl-cert=c.pem&ssl-key=k.pem"},
		{pg + "?ssl=verify-ca", pg + "?sslmode=verify-ca"},
		{pg + "?sslmode=no-verify", pg + "?sslmode=require"},
		{pg + "?sslmode=require&sslaccept=strict&sslcert=ca.pem", pg + "?sslmode=verify-full&sslrootcert=ca.pem"},
		{pg + "?sslmode=require&channel_binding=require", pg + "?channel_binding=require&sslmode=require"},
		{"jdbc:postgresql://db/shop?ssl=true", pg + "?sslmode=verify-full"},
		{"jdbc:postgresql://db/shop?ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory", pg + "?sslmode=require"},
		{"Host=db;Username=;Database=shop;SSL Mode=VerifyFull;Root Certificate=ca.pem", pg + "?sslmode=verify-full&sslrootcert=ca.pem"},
		{"jdbc:" + my + "?useSSL=false", my + "?ssl-mode=DISABLED"},
		{"jdbc:" + my + "?useSSL=true", my + "?ssl-mode=REQUIRED"},
		{"jdbc:" + my + "?useSSL=true&verifyServerCertificate=true", my + "?ssl-mode=VERIFY_CA"},
		{"jdbc:mariadb://db/shop?useSsl=true", my + "?ssl-mode=VERIFY_IDENTITY"},
		{"tcp(db)/shop?tls=true", my + "?ssl-mode=VERIFY_IDENTITY"},
		{"tcp(db)/shop?tls=skip-verify", my + "?ssl-mode=REQUIRED"},
		{my + `?ssl={"rejectUnauthorized":true}`, my + "?ssl-mode=VERIFY_IDENTITY"},
		{my + "?ssl=true&ssl_ca=ca.pem", my + "?ssl-mode=VERIFY_CA&ssl-ca=ca.pem"},
		{my + "?ssl_ca=ca.pem&ssl_verify_identity=True", my + "?ssl-mode=VERIFY_IDENTITY&ssl-ca=ca.pem"},
	})
	refuses(t, Database, [][2]string{
		{pg + "?sslmode=requir", "sslmode has an unknown value"},
		{pg + "?sslidentity=me.p12", "sslidentity affects encryption"},
		{pg + "?gssencmode=require", "gssencmode affects encryption"},
		{pg + "?ssl_min_protocol_version=TLSv1.3", "affects encryption"},
		{pg + "?sslmode=disable&sslaccept=strict", "turns TLS off"},
		{my + "?ssl-mod=REQUIRED", "ssl-mod affects encryption"},
		{"jdbc:" + my + "?password=hunter2&trustCertificateKeyStoreUrl=x", "trustCertificateKeyStoreUrl affects encryption"},
		{"tcp(db)/shop?tls=custom", "tls affects encryption"},
	})
}

func TestDatabase_NotesAndSchema(t *testing.T) {
	for text, want := range map[string][2]string{
		"postgres://db/shop?sslmode=require&search_path=a&work_mem=1MB": {"", ""},
		"postgres://db/shop?schema=sales&pgbouncer=true&pool=5":         {"sales", "does not use: pgbouncer, pool"},
		`jdbc:postgresql://db/shop?currentSchema="$user",sales,public`:  {"sales", ""},
		"jdbc:mysql://db/shop?useSSL=true&sslMode=DISABLED":             {"", "uses ssl-mode=DISABLED"},
		"mysql://db/shop?verifyServerCertificate=false":                 {"", "verifyServerCertificate"},
		"sqlite:app.db?_journal_mode=WAL":                               {"", "_journal_mode"},
		"jdbc:postgresql://db/shop?currentSchema=Sales":                 {"sales", ""},
		`jdbc:postgresql://db/shop?currentSchema="Sales"`:               {"Sales", ""},
		"Host=db;Username=u;Search Path=Sales,public":                   {"sales", ""},
		"postgres://db/shop?schema_search_path=Sales":                   {"sales", ""},
		"postgres://db/shop?variables[search_path]=Sales":               {"sales", ""},
		"postgres://db/shop?schema=Sales":                               {"Sales", ""},
		"postgres://db/shop?variables[lock_timeout]=1s":                 {"", "does not use: variables[lock_timeout]"},
		"sqlite:app.db;foo=1":                                           {"", "does not use: foo"},
		"postgres://u:p@db/shop?user=u@server":                          {"", ""},
		"postgres://u:p@db/my@shop":                                     {"", "write the @ as %40"},
	} {
		got, err := Database(text)
		notes := strings.Join(got.Notes, "\n")
		if err != nil || got.Schema != want[0] || !strings.Contains(notes, want[1]) || want[1] == "" && notes != "" {
			t.Errorf("%s: schema %q, notes %q, %v", text, got.Schema, notes, err)
		}
	}
}

func TestDatabase_Refusals(t *testing.T) {
	refuses(t, Database, [][2]string{
		{"hunter2", "not a URL"},
		{"u:hunter2@db/shop", "not a URL"},
		{"postgres:/u:hunter2@db/shop", "not a URL"},
		{"postgres://u:hunter2/shop", "percent-encode"},
		{"postgres://db/shop?password=a&hunter2", "percent-encode"},
		{"postgres://db/shop&password=hunter2", "put ? before"},
		{"postgres://db/shop?user=u;password=hunter2", "not separated"},
		{"postgres://u:hunter2@db/shop\nmore", "line break"},
		{"host=db password=a hunter2", "single quotes"},
		{"Server=db;User Id=u;Password=hunter2", "PostgreSQL or MySQL"},
		{"mysql://a,b/shop", "one host"},
		{"sqlite://u:hunter2@db/shop", "no password"},
		{"file:x?mode=memory", "in memory"},
		{"sqlite:///:memory:", "in memory"},
	})
}

func TestDatabase_SQLite(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, name := range []string{"here.db", "old.db?_journal_mode=WAL", "old.db;foo=1"} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	absolute := filepath.Join(dir, "new.db")
	accepts(t, Database, [][2]string{
		{"sqlite://app.db", "sqlite:app.db"},
		{"sqlite:100%25.db", "sqlite:100%25.db"},
		{"sqlite://" + absolute, "sqlite:" + absolute},
		{"sqlite:///" + absolute, "sqlite:" + absolute},
		{"sqlite:///no-such-file.db", "sqlite:/no-such-file.db"},
		{"sqlite:///here.db", "sqlite:here.db"},
		{"sqlite:///./app.db", "sqlite:./app.db"},
		{"sqlite+aiosqlite:///app.db", "sqlite:app.db"},
		{"SQLite:app.db?_journal_mode=WAL&immutable", "sqlite:app.db"},
		{"sqlite:old.db?_journal_mode=WAL", "sqlite:old.db?_journal_mode=WAL"},
		{"sqlite:app.db;foo=1;Journal Mode=WAL;", "sqlite:app.db"},
		{"sqlite:old.db;foo=1", "sqlite:old.db;foo=1"},
		{"sqlite:a;b=c/app.db", "sqlite:a;b=c/app.db"},
		{"sqlite3:db/dev.sqlite3", "sqlite:db/dev.sqlite3"},
		{"file:./dev.db?connection_limit=1", "sqlite:./dev.db"},
		{"file:///a%20b/dev.db", "sqlite:/a b/dev.db"},
		{"jdbc:sqlite:file:app.db?cache=shared", "sqlite:app.db"},
		{"Data Source=app.db;Cache=Shared", "sqlite:app.db"},
		{"./app.db", "sqlite:./app.db"},
	})
}

func TestDatabase_HidesAPasswordThatLooksLikeParameters(t *testing.T) {
	for _, text := range []string{
		"postgres://app:Zq@Xw?host=1@127.0.0.1:23100/shop", "postgres://app:Zq@Xw?user=1@db", "postgres://app:Zq@Xw/a?user=1@db:5432/shop",
	} {
		got, err := Database(text)
		if err != nil || strings.Contains(got.Redacted, "Xw") || !slices.Contains(got.Notes, doubtNote) || !slices.Contains(got.Fragments, "Xw") {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}

func TestDatabase_TakesAMongoshCommand(t *testing.T) {
	const want = "mongodb://127.0.0.1/shop"
	if got, err := Database(`mongosh "` + want + `"`); err != nil || got.URL != want {
		t.Errorf("got %q, %v", got.URL, err)
	}
}
