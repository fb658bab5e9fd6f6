package buildid

import (
	"runtime/debug"
	"testing"
)

func TestOf(t *testing.T) {
	const hash, short = "0123456789abcdef0123456789abcdef01234567", "0123456789ab"
	const pseudo, afterTag = "v0.0.0-20260131150405-" + short, "v1.2.4-0.20260131150405-" + short
	module := func(version string, stamps ...debug.BuildSetting) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Version: version}, Settings: stamps}
	}
	revision, modified := debug.BuildSetting{Key: "vcs.revision", Value: hash}, debug.BuildSetting{Key: "vcs.modified", Value: "true"}
	for name, c := range map[string]struct {
		release, commit string
		info            *debug.BuildInfo
		want            ID
	}{
		"checkout":                 {Devel, "", module("(devel)", revision), ID{"devel-" + short, short, false}},
		"modified checkout":        {Devel, "", module(pseudo+"+dirty", revision, modified), ID{pseudo + "+dirty", short, true}},
		"release from a checkout":  {"v1.2.3", "", module(pseudo, revision), ID{"v1.2.3", short, false}},
		"release from an archive":  {"v1.2.3", hash, module("(devel)"), ID{"v1.2.3", short, false}},
		"release by git describe":  {"v1.2.3-4-gabc1234-dirty", "", nil, ID{"v1.2.3-4-gabc1234-dirty", "abc1234", true}},
		"go install of a branch":   {Devel, "", module(pseudo), ID{pseudo, short, false}},
		"go install after a tag":   {Devel, "", module(afterTag), ID{afterTag, short, false}},
		"go install of a tag":      {Devel, "", module("v1.2.3"), ID{"v1.2.3", "", false}},
		"no information":           {Devel, "", nil, ID{Devel, "", false}},
		"empty flag of the linker": {"", "", module("(devel)"), ID{Devel, "", false}},
	} {
		if got := Of(c.release, c.commit, c.info); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
