package config

import (
	"cmp"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/text/input"
)

// Duration is a length of time as the file spells it: 500ms, 10s, 24h, 7d.
type Duration time.Duration

// ParseDuration is [input.Duration] that refuses a negative duration.
func ParseDuration(s string) (Duration, error) {
	d, err := input.Duration(s)
	if err != nil {
		return 0, err
	}
	if d < 0 {
		return 0, fmt.Errorf("%q is negative", s)
	}
	return Duration(d), nil
}

// String spells the duration so that ParseDuration reads the same again:
// without the zero units that Go's own spelling ends in.
func (d Duration) String() string {
	s := time.Duration(d).String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// Size is a number of bytes as the file spells it: 65536, 512KiB, 64MiB, 2GB.
type Size int64

// units, the largest first, so that String finds the shortest spelling.
var units = [...]struct {
	name  string
	bytes int64
}{
	{"TiB", 1 << 40},
	{"GiB", 1 << 30},
	{"MiB", 1 << 20},
	{"KiB", 1 << 10},
	{"TB", 1e12},
	{"GB", 1e9},
	{"MB", 1e6},
	{"kB", 1e3},
	{"B", 1},
}

var sizePattern = regexp.MustCompile(`^(\d+(?:\.\d+)?) *([A-Za-z]*)$`)

// ParseSize reads a number with an optional unit in any letter case. The B of a binary unit
// may be missing, as in Kubernetes. The result must be a whole number of bytes.
func ParseSize(s string) (Size, error) {
	if n, err := input.Int(s); err == nil && n >= 0 {
		return Size(n), nil
	}
	if m := sizePattern.FindStringSubmatch(strings.TrimPrefix(input.Clean(s), "+")); m != nil {
		name := strings.ToLower(cmp.Or(m[2], "B"))
		if strings.HasSuffix(name, "i") {
			name += "b"
		}
		for _, u := range units {
			n, ok := new(big.Rat).SetString(m[1])
			if ok && strings.EqualFold(u.name, name) && n.Mul(n, big.NewRat(u.bytes, 1)).IsInt() && n.Num().IsInt64() {
				return Size(n.Num().Int64()), nil
			}
		}
	}
	return 0, fmt.Errorf("%s is no size (write 65536, 512KiB or 64MiB)", input.Quote(s))
}

// String spells the size in the largest unit that divides it.
func (s Size) String() string {
	for _, u := range units {
		if s != 0 && int64(s)%u.bytes == 0 {
			return strconv.FormatInt(int64(s)/u.bytes, 10) + u.name
		}
	}
	return "0"
}
