package connectorfile

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"
)

var (
	property = regexp.MustCompile(`^((?:\\.|[^\\=:\s])*)\s*[=:]?(.*)$`)
	escape   = regexp.MustCompile(`(?:\\u[0-9a-fA-F]{4})+|\\.`)
	controls = map[string]string{`\t`: "\t", `\n`: "\n", `\r`: "\r", `\f`: "\f"}
)

// parseProperties reads the format of java.util.Properties.
func parseProperties(text string) (Options, error) {
	if strings.Count(text, "\n") > maxItems {
		return nil, errTooMany
	}
	options := Options{}
	var logical strings.Builder
	for i, line := range strings.Split(text+"\n", "\n") {
		line = strings.TrimLeft(line, " \t\f")
		if logical.Len() == 0 && (line == "" || line[0] == '#' || line[0] == '!') {
			continue
		}
		if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 1 {
			logical.WriteString(line[:len(line)-1])
			continue
		}
		m := property.FindStringSubmatch(logical.String() + line)
		logical.Reset()
		name, nameOK := unescape(m[1])
		value, valueOK := unescape(m[2])
		if !nameOK || !valueOK {
			return nil, fmt.Errorf(`line %d: \u is not followed by four hexadecimal digits`, i+1)
		}
		options[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return options, nil
}

func unescape(text string) (string, bool) {
	ok := true
	text = escape.ReplaceAllStringFunc(text, func(sequence string) string {
		if control, isControl := controls[sequence]; isControl {
			return control
		}
		if sequence[1] != 'u' {
			return sequence[1:]
		}
		var units []uint16
		for digits := range strings.SplitSeq(sequence[2:], `\u`) {
			unit, err := strconv.ParseUint(digits, 16, 16)
			units, ok = append(units, uint16(unit)), ok && err == nil
		}
		return string(utf16.Decode(units))
	})
	return text, ok
}
