package operate

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
)

// This file tells later readers of the journal which events an operator has removed.

// selectionField matches a part of a [Filter.String], or a quoted text within a list.
var selectionField = regexp.MustCompile(`([a-z-]+)=("(?:[^"\\]|\\.)*"|[^ "]*)|"(?:[^"\\]|\\.)*"`)

// Selected returns the value of a field of the operation's filter, such as "topic", or "" if that
// was not set. A key is hashed.
func (op Operation) Selected(field string) string {
	for _, match := range selectionField.FindAllStringSubmatch(op.Selection, -1) {
		if match[1] != field {
			continue
		}
		if text, err := strconv.Unquote(match[2]); err == nil {
			return text
		}
		return match[2]
	}
	return ""
}

// ErasesKey reports whether the operation removes the delivered events of one key. Unlike other
// prunes, it lists its events.
func (op Operation) ErasesKey() bool { return op.Action == Prune && op.Selected("key") != "" }

// EachDone visits the events that an operation has changed, as far as it still lists them.
func (j Journal) EachDone(ctx context.Context, op Operation, visit func(Item)) error {
	for after := int64(0); after < op.passed(); after += pageRows {
		items, err := j.stored.Items(ctx, op.ID, after, min(after+pageRows, op.passed()))
		if err != nil {
			return fmt.Errorf("events of operation %d: %w", op.ID, err)
		}
		for _, item := range items {
			if !item.Missed {
				visit(item.Decoded())
			}
		}
	}
	return nil
}
