package catalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Every value that a writer draws has one of these marks, and no field has.
var valueMark = regexp.MustCompile(`(?i)zq|7777`)

// writer draws the events of a random application.
type writer struct{ *rand.Rand }

func (w writer) word() string { return "zq" + letters(w.IntN(1e9)) }

func (w writer) id() string {
	n := w.IntN(1e4)
	forms := []string{"7777%d", "user_7777%d", "zq%d@example.com", "0198c2a4-7777-7000-8000-%012d", "Zq Doe %d", "cus_zq4K9x%dT"}
	return fmt.Sprintf(forms[w.IntN(len(forms))], n)
}

// format returns a function that draws the values of one random format for an event's key and header.
func (w writer) format(depth int) func(key, header string) any {
	choices := 9
	if depth == 3 {
		choices = 3
	}
	switch w.IntN(choices) {
	case 0:
		return func(key, header string) any { return []string{w.word(), key, header}[w.IntN(3)] }
	case 1:
		return func(string, string) any { return 7777000 + w.IntN(1000) }
	case 2:
		return func(string, string) any { return []any{w.id(), true, nil}[w.IntN(3)] }
	case 3:
		item := w.format(depth + 1)
		return func(key, header string) any { return []any{item(key, header), item(key, header)}[:w.IntN(3)] }
	case 4, 5:
		return w.record(depth)
	}
	member, names := w.format(depth+1), w.IntN(4)
	return func(key, header string) any {
		object := map[string]any{}
		for range w.IntN(4) {
			object[[]string{w.id(), w.word(), key, header}[names]] = member(key, header)
		}
		return object
	}
}

func (w writer) record(depth int) func(key, header string) any {
	fields := []string{"id", "total", "lines", "@type", "x-note"}[:1+w.IntN(5)]
	var formats []func(key, header string) any
	for range fields {
		formats = append(formats, w.format(depth+1))
	}
	return func(key, header string) any {
		object := map[string]any{}
		for i, name := range fields {
			if i%3 != 2 || w.IntN(2) == 0 {
				object[name] = formats[i](key, header)
			}
		}
		return object
	}
}

// application draws n events of one type.
func application(seed uint64, n int) (all []event) {
	w := writer{rand.New(rand.NewPCG(seed, 0))}
	format, topics := w.record(0), w.IntN(4)
	for i := range n {
		key, header := w.word(), w.word()
		object := format(key, header).(map[string]any)
		if seed%3 == 0 {
			// So few users recur as often as optional fields do.
			user := "zq" + letters(i%(2+int(seed%4)))
			owned := []map[string]any{object, {}}[seed%2]
			owned["owner"], owned[user] = user, map[string]any{}
			if seed%2 == 1 {
				object["grant"] = owned
			}
		}
		payload, _ := json.Marshal(object)
		topic := []string{"orders", "orders." + key, fmt.Sprint("tenant-7777", w.IntN(99), ".orders"), "orders." + w.word()}[topics]
		all = append(all, event{topic: topic, typ: "placed", key: key, headers: fmt.Sprintf(`{"tenant":%q}`, header), payload: string(payload)})
	}
	return all
}

func TestProperty_NoValueReachesTheOutput(t *testing.T) {
	for seed := range uint64(150) {
		all := application(seed, 30)
		output := shown(catalogOf(t, all)) + string(fileOf(t, all)) + check(t, application(seed+1, 30), all)
		if valueMark.MatchString(output) {
			t.Fatalf("seed %d shows %q", seed, regexp.MustCompile(`.*(?:`+valueMark.String()+`).*`).FindString(output))
		}
	}
}

// A few events cannot show that a word is data. Nothing else may get through, and the output warns.
func TestProperty_ASmallSampleShowsNoValueOrWarns(t *testing.T) {
	for seed := range uint64(300) {
		all := application(seed, 1+int(seed%4))
		for i := range all {
			all[i].topic = "orders"
		}
		output := shown(catalogOf(t, all))
		leaks := strings.Contains(output, "7777") || slices.ContainsFunc(all, func(e event) bool { return strings.Contains(output, e.key) })
		if leaks || !strings.Contains(output, "too small to tell") {
			t.Fatalf("seed %d: %s", seed, output)
		}
	}
}

func TestProperty_TheSameEventsGiveTheSameFileAndPassItsCheck(t *testing.T) {
	for seed := range uint64(100) {
		all := application(seed, 1+int(seed%20))
		shuffled := slices.Clone(all)
		rand.New(rand.NewPCG(seed, 1)).Shuffle(len(all), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		if !bytes.Equal(fileOf(t, all), fileOf(t, shuffled)) {
			t.Errorf("seed %d: the order of events changes the file", seed)
		}
		if got := check(t, all, shuffled); regexp.MustCompile("breaking|changed|new:").MatchString(got) {
			t.Errorf("seed %d: %s", seed, got)
		}
	}
}
