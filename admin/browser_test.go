package admin_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/internal/testenv"
)

// The steps are in the script. With POSTRIDER_SCREENSHOTS=FOLDER it leaves a picture of each view.
func TestPage_InChromium(t *testing.T) {
	t.Parallel()
	browser := testenv.Browser(t, "testdata/browser/page.cjs")
	const markup = `"><img src=x onerror=alert(1)>&a=#`
	w := newWorld(t, "sqlite")
	w.serve(admin.Config{})
	w.trouble()
	w.write(markup, markup+"key", "bad"+markup)
	w.write("stock", "", slices.Repeat([]string{"counted"}, 60)...)
	w.await("status", "databases.0.pending_events databases.0.blocked_keys", "3 2")

	mux := http.NewServeMux()
	mux.Handle("/plain/", http.StripPrefix("/plain", w.page)) // as an ingress that rewrites
	w.serve(admin.Config{BasePath: "/ops/outbox", TokenFile: tokenFile(t), Actions: true, Payloads: true, PlainKeys: true})
	mux.Handle("/ops/", w.page)
	mux.HandleFunc("/mend", func(http.ResponseWriter, *http.Request) { w.mended.Store(true) })
	mux.HandleFunc("/foreign", func(out http.ResponseWriter, _ *http.Request) { out.Header().Set("Content-Type", "text/html") })
	server := httptest.NewServer(mux)
	defer server.Close()

	browser.Env = append(browser.Env, "ORIGIN="+server.URL, "TOKEN="+token, "CANARY="+canary, "MARKUP="+markup, "TRACE="+trace)
	if out, err := browser.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s\n%s", err, out, &w.log)
	}
}
