package cli

import (
	"errors"
	"flag"
	"strings"

	"github.com/spf13/cobra"

	"github.com/postrider/postrider/internal/input"
)

// filterFlags select events, each by one value.
const filterFlags = "topic key type cause since until from-row to-row"

// refuseRepeats makes it an error to repeat a flag that says which events are meant.
// Otherwise the last value wins, and "pause --topic a --topic b" lets a go on.
func refuseRepeats(cmd *cobra.Command) {
	for name := range strings.FieldsSeq(filterFlags + " destination") {
		if f := cmd.Flags().Lookup(name); f != nil && f.Value.Type() != "stringArray" {
			f.Value = &singleValue{Value: f.Value, kind: f.Value.Type()}
		}
	}
}

// singleValue is the value of a flag that can be set once.
type singleValue struct {
	flag.Value
	kind string
	set  bool
}

func (v *singleValue) Type() string { return v.kind }

func (v *singleValue) Set(text string) error {
	if v.set {
		return errors.New("given twice: run the command once for each value")
	}
	v.set = true
	return v.Value.Set(text)
}

// durationFlags are the flags that the commands declare with DurationVar.
const durationFlags = "duration retention redelivery replay keep"

// widenDurations lets those flags take every form of duration, not only Go's.
func widenDurations(cmd *cobra.Command) {
	for name := range strings.FieldsSeq(durationFlags) {
		if f := cmd.Flags().Lookup(name); f != nil && f.Value.Type() == "duration" {
			f.Value = durationValue{f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // the help omits this default for values of any type
			}
		}
	}
}

type durationValue struct{ flag.Value }

func (durationValue) Type() string { return "duration" }

func (v durationValue) Set(text string) error {
	d, err := input.Duration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}
