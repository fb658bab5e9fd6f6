package admin

import (
	"cmp"
	"embed"
	"net/http"
	"path"
)

// The page is served as it is written. It names every address relative to its own and
// keeps the view in the fragment, so it need not know under which path it stands.
//
//go:embed page
var pageFiles embed.FS

// pageTypes are spelled out because package mime asks the system, and a browser refuses
// a module that Windows calls text/plain.
var pageTypes = map[string]string{".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}

// servePage needs no token: the files hold no data, and one of them asks for it.
func servePage(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(r.PathValue("file"), "index.html")
	text, err := pageFiles.ReadFile("page/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", pageTypes[path.Ext(name)]+"; charset=utf-8")
	w.Write(text) //nolint:errcheck // the browser has gone
}
