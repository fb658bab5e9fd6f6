package mapping

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// YAML renders the mapping as the configuration has it.
func (m Spec) YAML() string {
	var b strings.Builder
	line := func(name, text string) {
		if text != "" {
			b.WriteString(name + ": " + text + "\n")
		}
	}
	for _, f := range m.fields() {
		line(f.name, cmp.Or(listOf(f.list, Scalar), optional(f.single, Scalar)))
		switch f.name {
		case "id":
			line("id_as", optional(m.IDAs, Scalar))
		case "payload":
			line("payload_as", optional(m.PayloadAs, Scalar))
		case "headers":
			line("extra_headers", valuesOf(m.ExtraHeaders))
		}
	}
	line("time_zone", optional(m.TimeZone, Scalar))
	line("order", optional(m.Order, Scalar))
	line("accept_disorder", ifSet(m.AcceptDisorder))
	line("accept_skips", ifSet(m.AcceptSkips))
	sent, status := m.WithDefaults().Sent, m.Status
	line("sent", braced("column", optional(sent.Column, Scalar), "as", Scalar(string(sent.As)), "prune", optional(sent.Prune, Scalar)))
	line("status", braced("column", optional(status.Column, Scalar), "pending", listOf(status.Pending, typed),
		"sent", optional(status.Sent, typed), "dead", optional(status.Dead, typed),
		"processing", listOf(status.Processing, typed), "ignore", listOf(status.Ignore, typed), "take_over", ifSet(status.TakeOver)))
	line("on_sent", valuesOf(m.OnSent))
	line("on_dead", valuesOf(m.OnDead))
	line("start", cmp.Or(optional(m.Start.From, Scalar), braced("after", optional(m.Start.After, typed))))
	return b.String()
}

func ifSet(flag bool) string {
	if flag {
		return "true"
	}
	return ""
}

func optional(text string, render func(string) string) string {
	if text == "" {
		return ""
	}
	return render(text)
}

func listOf(items []string, render func(string) string) string {
	if items == nil {
		return ""
	}
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = render(item)
	}
	return "[" + strings.Join(texts, ", ") + "]"
}

// braced renders names and values, which alternate. It leaves out empty values.
func braced(pairs ...string) string {
	var parts []string
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			parts = append(parts, pair[0]+": "+pair[1])
		}
	}
	if parts == nil {
		return ""
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

func valuesOf(values map[string]string) string {
	var pairs []string
	for _, name := range SortedKeys(values) {
		text := "null"
		if constant, ok := strings.CutPrefix(values[name], "="); ok && plainValue.MatchString(constant) {
			text = constant
		} else if values[name] != "" {
			text = Scalar(values[name])
		}
		pairs = append(pairs, Scalar(name), text)
	}
	return braced(pairs...)
}

// plainValue matches the integers and booleans that every YAML library reads exactly.
var plainValue = regexp.MustCompile(`^(true|false|0|-?[1-9][0-9]{0,14})$`)

// typed renders a value of a column: NULL, integers and booleans without quotes.
func typed(s string) string {
	switch {
	case s == "":
		return "null"
	case plainValue.MatchString(s):
		return s
	}
	return Scalar(s)
}

// bare is what YAML reads as a text without quotes, wherever it stands.
var bare = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.]*$`)

// Scalar renders a text for YAML, as a JSON string if it needs quotes.
func Scalar(s string) string {
	switch strings.ToLower(s) {
	case "true", "false", "yes", "no", "on", "off", "y", "n", "null":
	default:
		if bare.MatchString(s) {
			return s
		}
	}
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(s) // a string cannot fail
	return strings.TrimSuffix(b.String(), "\n")
}
