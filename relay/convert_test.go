package relay

import (
	"reflect"
	"testing"

	"github.com/postrider/postrider/relay/internal/spec"
)

func TestConvert_KeepsEveryField(t *testing.T) {
	t.Parallel()
	roundTrip[Config, spec.Config](t)
	roundTrip[Status, spec.Status](t)
	roundTrip[DrainReport, spec.DrainReport](t)
	roundTrip[Preview, spec.Preview](t)
}

func roundTrip[Public, Engine any](t *testing.T) {
	t.Helper()
	sameFields(t, reflect.TypeFor[Public](), reflect.TypeFor[Engine](), map[reflect.Type]bool{})
	var empty, full Public
	fill(reflect.ValueOf(&full).Elem(), new(0), 8)
	for _, value := range []Public{empty, full} {
		if got := convert[Public](convert[Engine](value)); !reflect.DeepEqual(got, value) {
			t.Errorf("got %+v, want %+v", got, value)
		}
	}
}

func sameFields(t *testing.T, public, engine reflect.Type, seen map[reflect.Type]bool) {
	t.Helper()
	if public == engine || seen[public] {
		return
	}
	seen[public] = true
	if public.Kind() != engine.Kind() {
		t.Fatalf("%v and %v are of different kinds", public, engine)
	}
	switch public.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		sameFields(t, public.Elem(), engine.Elem(), seen)
	case reflect.Struct:
		if public.NumField() != engine.NumField() {
			t.Fatalf("%v has %d fields, and %v has %d", public, public.NumField(), engine, engine.NumField())
		}
		for i := range public.NumField() {
			a, b := public.Field(i), engine.Field(i)
			if a.Name != b.Name {
				t.Fatalf("field %d is %s in %v, and %s in %v", i, a.Name, public, b.Name, engine)
			}
			sameFields(t, a.Type, b.Type, seen)
		}
	}
}

// fill gives each number and text a value of its own, down to a depth.
func fill(v reflect.Value, count *int, depth int) {
	*count++
	if depth == 0 || !v.CanSet() {
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString(string(rune('a' + *count)))
	case reflect.Int, reflect.Int64, reflect.Float64:
		v.Set(reflect.ValueOf(*count).Convert(v.Type()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), count, depth-1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), count, depth-1)
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		fill(element, count, depth-1)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), element)
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, count, depth-1)
		}
	}
}

func TestConstants_MatchTheEngines(t *testing.T) {
	t.Parallel()
	got := []any{
		NoLinger, ReadPoll, ReadTail, ReadAuto, ClaimLanes, ClaimCompeting, WhenFullAgain, WhenFullWait,
		OnErrorStop, OnErrorContinue, OnFailureBlock, OnFailureDeadLetter, OtherTypes,
		string(OutcomeSend), string(OutcomeDrop), string(OutcomePaused), string(OutcomeNoRoute), string(OutcomeBehind), string(OutcomeRefused),
	}
	want := []any{
		spec.NoLinger, spec.ReadPoll, spec.ReadTail, spec.ReadAuto, spec.ClaimLanes, spec.ClaimCompeting, spec.WhenFullAgain, spec.WhenFullWait,
		spec.OnErrorStop, spec.OnErrorContinue, spec.OnFailureBlock, spec.OnFailureDeadLetter, spec.OtherTypes,
		string(spec.OutcomeSend), string(spec.OutcomeDrop), string(spec.OutcomePaused), string(spec.OutcomeNoRoute), string(spec.OutcomeBehind), string(spec.OutcomeRefused),
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
