package doctor

import "fmt"

// The stores reach this package, so it formats numbers without a library that every application
// with an embedded relay would have to link.

// byteSize returns a size such as "1.5 MiB" or "20 GiB".
func byteSize(n int64) string {
	value, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for ; value >= 1024; units = units[1:] {
		value /= 1024
	}
	if value < 9.95 && n >= 1024 {
		return fmt.Sprintf("%.1f %s", value, units[0])
	}
	return fmt.Sprintf("%.0f %s", value, units[0])
}

func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
