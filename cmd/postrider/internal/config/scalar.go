package config

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"github.com/postrider/postrider/internal/text/input"
)

// A single value is read from its text, whichever type YAML gave it, because tools add and drop
// quotes. Two conversions are refused, because they would be guesses. A number is no duration,
// which needs a unit. A truth value is no text: YAML 1.1 makes false of "no", "off" and "n" alike.

// decodeScalar reads one value and returns what is wrong with it, or "".
func decodeScalar(value any, target reflect.Value) string {
	if s, ok := value.(spelled); ok && target.Kind() != reflect.String {
		value = s.value
	}
	text, ok := textOf(value)
	switch value.(type) {
	case bool:
		ok = target.Kind() == reflect.Bool
	case int, int64, uint64, float64:
		ok = text == "0" || target.Type() != reflect.TypeFor[Duration]()
	}
	mismatch := kindOf(value) + " instead of " + want(target)
	switch {
	case !ok && target.Kind() == reflect.String:
		return mismatch + " (put it in quotes)"
	case !ok:
		return mismatch
	}
	err := setText(target, text)
	switch soft, isSoft := value.(Soft); {
	case err == nil && target.CanInt() && target.Int() < 0:
		return "negative number"
	case err == nil:
		return ""
	case isSoft:
		return fmt.Sprintf("the value of %s is not %s", soft.From, want(target))
	case target.Type() == reflect.TypeFor[Duration](), target.Type() == reflect.TypeFor[Size]():
		return err.Error()
	}
	return mismatch
}

// textOf returns a single value as it was written.
func textOf(value any) (text string, ok bool) {
	switch v := value.(type) {
	case Soft:
		return v.Text, true
	case spelled:
		return v.text, true
	case string, bool, int, int64, uint64, float64:
		return fmt.Sprint(v), true
	}
	return "", false
}

func isBlank(value any) bool {
	text, ok := textOf(value)
	return ok && input.Clean(text) == ""
}

// blankIsDefault reports whether an empty text, which a template writes for a missing value,
// stands for the default. Zero would often turn something off. An empty variable is the number 0
// all the same, because released versions read it so, and max_attempts: 0 must not become 10.
func (f field) blankIsDefault(value any, kind reflect.Kind) bool {
	if _, variable := value.(Soft); variable && kind == reflect.Int {
		return false
	}
	return f.enum != nil || slices.Contains([]reflect.Kind{reflect.Bool, reflect.Int, reflect.Int64, reflect.Float64}, kind)
}

// switchWords are the words that YAML 1.1, which Helm reads, turns into truth values.
var switchWords = map[bool]string{true: "on", false: "off"}

// asWord turns a truth value back into "on" or "off", if the field has that word.
func (f field) asWord(value any) any {
	text, _ := textOf(value)
	if on, err := input.Bool(text); err == nil && f.hasSwitch(on) && (f.enum != nil || input.Clean(text) != "0") { // 0 could be a port
		return switchWords[on]
	}
	return value
}

func (f field) hasSwitch(on bool) bool {
	return slices.Contains(f.enum, switchWords[on]) || !on && f.off
}

// setText reads a value from its text; "" is the zero value.
func setText(target reflect.Value, text string) error {
	switch {
	case text == "" && target.Kind() != reflect.String:
		target.SetZero()
	case target.Type() == reflect.TypeFor[Duration]():
		return setParsed(target, text, ParseDuration)
	case target.Type() == reflect.TypeFor[Size]():
		return setParsed(target, text, ParseSize)
	case target.Kind() == reflect.Int:
		return setParsed(target, text, input.Int)
	case target.Kind() == reflect.Float64:
		return setParsed(target, input.Clean(text), func(text string) (float64, error) { return strconv.ParseFloat(text, 64) })
	case target.Kind() == reflect.Bool:
		return setParsed(target, text, input.Bool)
	case target.Kind() == reflect.String:
		target.SetString(text)
	}
	return nil
}

// setParsed leaves the target at its default if the text is wrong.
func setParsed[T any](target reflect.Value, text string, parse func(string) (T, error)) error {
	value, err := parse(text)
	if err == nil {
		target.Set(reflect.ValueOf(value).Convert(target.Type()))
	}
	return err
}

func want(target reflect.Value) string {
	switch target.Interface().(type) {
	case Duration:
		return "a duration (write 500ms, 10s, 24h or 7d)"
	case Size:
		return "a size (write 65536, 512KiB or 64MiB)"
	case bool:
		return "true or false"
	case int:
		return "a whole number"
	case float64:
		return "a number (write 2 or 1.5)"
	}
	return "a text"
}
