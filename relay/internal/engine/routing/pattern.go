package routing

import (
	"regexp"
	"strings"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/mask"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/wire"
)

// patterns has a route's template for each choice of the parts to leave out.
type patterns map[brokerapi.Parts]*wire.Template

var templateToken = regexp.MustCompile(`\{\{|\{[^{}]*\}`)

func compilePatterns(template string) (patterns, error) {
	all := patterns{}
	for _, parts := range []brokerapi.Parts{brokerapi.TypeParts, brokerapi.KeyParts, brokerapi.TypeParts | brokerapi.KeyParts} {
		pattern, err := wire.ParseTemplate(templateToken.ReplaceAllStringFunc(template, func(token string) string {
			if partOf(token)&parts != 0 {
				return brokerapi.Wildcard
			}
			return token
		}))
		if err != nil {
			return nil, err
		}
		all[parts] = pattern
	}
	return all, nil
}

func partOf(token string) brokerapi.Parts {
	switch {
	case token == "{type}":
		return brokerapi.TypeParts
	case token == "{header."+mask.HeaderTopic+"}": // it is a topic of its own
		return 0
	case token == "{key}", strings.HasPrefix(token, "{header."):
		return brokerapi.KeyParts
	}
	return 0
}

// VariesByType reports whether the route's destination has the event's type.
func (r *Route) VariesByType() bool {
	return r.patterns[brokerapi.TypeParts].String() != r.Address.String()
}

// Pattern returns a row's destination with a wildcard in place of some parts, or "" if it has no destination.
func (t *Topic) Pattern(row *storeapi.Row, parts brokerapi.Parts) string {
	src := t.source(t.Route, row)
	pattern, _ := t.Route.patterns[parts].Expand(&src, t.Route.Escaper) // such an event is never sent
	return pattern
}
