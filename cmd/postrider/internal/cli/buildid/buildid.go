// Package buildid says which version and which commit a binary was built from.
package buildid

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"strings"
)

// Devel is the version of a build that nothing else names.
const Devel = "devel"

// shortCommit is the number of digits that Go's pseudo-versions keep of a commit hash.
const shortCommit = 12

// ID identifies a build.
type ID struct {
	Version string
	// Commit is the start of the commit hash, or "" if the build does not record it.
	Commit string
	// Modified reports that the checkout had uncommitted changes.
	Modified bool
}

// commitInVersion matches the end of a Go pseudo-version or of the output of git describe.
var commitInVersion = regexp.MustCompile(`(?:[-.]\d{14}-([0-9a-f]{12})|-\d+-g([0-9a-f]{7,40}))(?:\+[a-z]+|-dirty)?$`)

// Of combines the values that the linker set with the build information, which may be nil.
// The linker's values win. "go install MODULE@BRANCH" records no commit, so the commit is
// then taken from the module's pseudo-version.
func Of(release, commit string, info *debug.BuildInfo) ID {
	if info == nil {
		info = new(debug.BuildInfo)
	}
	stamps := map[string]string{}
	for _, s := range info.Settings {
		stamps[s.Key] = s.Value
	}
	id := ID{
		Commit:   cmp.Or(commit, stamps["vcs.revision"], commitOf(release), commitOf(info.Main.Version)),
		Modified: stamps["vcs.modified"] == "true" || strings.HasSuffix(release, "-dirty"),
	}
	id.Commit = id.Commit[:min(len(id.Commit), shortCommit)]
	switch module := info.Main.Version; {
	case release != "" && release != Devel:
		id.Version = release
	case module != "" && module != "(devel)":
		id.Version = module
	case id.Commit != "":
		id.Version = Devel + "-" + id.Commit
	default:
		id.Version = Devel
	}
	return id
}

func commitOf(version string) string {
	if m := commitInVersion.FindStringSubmatch(version); m != nil {
		return m[1] + m[2]
	}
	return ""
}
