package schemaregistry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/avrojson"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

const maxReferences = 1000

// client loads schemas from one server.
type client struct {
	api *sr.Client
	cfg config.Registry
}

// document is a registry's description of a schema. The library's own type lacks the encoding
// rules, and fails on a kind of rule or schema that it does not know.
type document struct {
	Subject, Schema, SchemaType string
	ID, Version                 int
	References                  []sr.SchemaReference
	RuleSet                     struct{ DomainRules, EncodingRules []rule }
}

// rule is a step of Confluent's data contracts, such as the encryption of fields, that clients run.
type rule struct {
	Name, Type, Mode string
	Disabled         bool
}

func (c client) load(ctx context.Context, name schemaName) (*schema, error) {
	switch {
	case name.text != "":
		return c.register(ctx, name)
	case name.version == history:
		return c.loadHistory(ctx, name.subject)
	}
	found, err := c.get(ctx, name)
	if err != nil {
		return nil, err
	}
	return c.compile(ctx, found, name.isOfRecord())
}

// get returns a schema's document, with the subject that was asked for if it names none.
func (c client) get(ctx context.Context, name schemaName) (found document, err error) {
	read := func(ctx context.Context, path string) error {
		return explain(c.api.Do(ctx, http.MethodGet, path, nil, &found))
	}
	switch {
	case !name.guid.IsZero():
		err = read(ctx, "/schemas/guids/"+name.guid.String())
	case name.id != 0:
		path := fmt.Sprint("/schemas/ids/", name.id)
		if err = read(sr.WithParams(ctx, sr.Subject(name.subject)), path); errors.Is(err, errNotFound) && name.subject != "" {
			err = read(ctx, path) // the schema may be in a subject of another naming strategy
		}
	case strings.Trim(name.subject, ".") == "": // it would lead to another path
		err = errNotFound
	default:
		version := fmt.Sprint(name.version)
		if name.version == latest {
			version = "latest"
		}
		err = read(ctx, fmt.Sprintf("/subjects/%s/versions/%s", url.PathEscape(name.subject), version))
	}
	if err == nil && found.Schema == "" {
		err = errNoSchema
	}
	found.Subject, found.ID = cmp.Or(found.Subject, name.subject), cmp.Or(name.id, found.ID)
	return found, err
}

var (
	errNoSchema = relay.Hint(errors.New("the response holds no schema"), urlHint)
	errRule     = fmt.Errorf("%w: its rule", errUnusable)
)

func (c client) compile(ctx context.Context, found document, reading bool) (*schema, error) {
	parse, otherMode := avrojson.Parse, "READ"
	if reading {
		parse, otherMode = avrojson.ParseWriter, "WRITE"
	}
	switch {
	case found.ID <= 0 && !reading:
		return nil, errNoSchema
	case found.SchemaType != "" && !strings.EqualFold(found.SchemaType, "AVRO"):
		return nil, fmt.Errorf("%w: its type is %.20s", errUnusable, found.SchemaType)
	}
	// Migration rules do not count, because they apply only where a reader asks for another version.
	// That leaves the enabled rules under domainRules and encodingRules, such as an encryption or a
	// CEL condition.
	for _, r := range slices.Concat(found.RuleSet.DomainRules, found.RuleSet.EncodingRules) {
		if !r.Disabled && r.Mode != otherMode && !c.cfg.Ignores(r.Name) {
			return nil, relay.Hint(fmt.Errorf("%w %.80q of the type %.40q is not supported", errRule, r.Name, r.Type),
				"name the rule in avro.registry.ignore_rules only if the values may pass without it: nothing is then checked, encrypted or decrypted")
		}
	}
	references, err := c.loadReferences(ctx, found, nil, map[string]bool{})
	if err != nil {
		return nil, err
	}
	parsed, err := parse(found.Schema, references...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnusable, err)
	}
	return &schema{Schema: parsed, id: found.ID, version: found.Version}, nil
}

// contextPrefix matches the start of a subject such as :.eu:orders-value.
var contextPrefix = regexp.MustCompile(`^:\.[^:]*:`)

// loadReferences appends the schemas that parent uses. As in Confluent's registry, the first
// reference of a name counts, and a subject without a context is in that of its parent.
func (c client) loadReferences(ctx context.Context, parent document, texts []string, seen map[string]bool) ([]string, error) {
	for _, r := range parent.References {
		name := schemaName{subject: r.Subject, version: r.Version}
		if !contextPrefix.MatchString(r.Subject) {
			name.subject = contextPrefix.FindString(parent.Subject) + r.Subject
		}
		identity := cmp.Or(r.Name, name.String())
		if seen[identity] {
			continue
		}
		if seen[identity] = true; len(seen) > maxReferences {
			return nil, fmt.Errorf("%w: it has more than %d references", errUnusable, maxReferences)
		}
		// Old records may refer to a version that was soft-deleted since.
		found, err := c.get(sr.WithParams(ctx, sr.ShowDeleted), name)
		if err != nil {
			return nil, fmt.Errorf("reference to %s: %w", name, err)
		}
		if texts, err = c.loadReferences(ctx, found, texts, seen); err != nil {
			return nil, err
		}
		if !slices.Contains(texts, found.Schema) { // one schema can have several names
			texts = append(texts, found.Schema)
		}
	}
	return texts, nil
}

// loadHistory leaves out the versions that are unusable or have just been deleted. It ends at a
// version with a rule, because an older one could send as plain text what that rule protects.
func (c client) loadHistory(ctx context.Context, subject string) (*schema, error) {
	numbers, err := c.api.SubjectVersions(ctx, subject)
	if err != nil {
		return nil, explain(err)
	}
	slices.Sort(numbers)
	all := &schema{}
	for _, number := range slices.Backward(numbers) {
		all.version = max(all.version, number)
		if number <= 0 {
			break
		}
		switch one, err := c.load(ctx, schemaName{subject: subject, version: number}); {
		case err == nil:
			all.versions = append(all.versions, one)
		case errors.Is(err, errRule):
			return all, nil
		case !isDefinite(err):
			return nil, err
		}
	}
	return all, nil
}

// register reads the new schema back, because a registry can add rules to it.
func (c client) register(ctx context.Context, name schemaName) (*schema, error) {
	id, err := c.api.RegisterSchema(ctx, name.subject, sr.Schema{Schema: name.text}, -1, -1)
	response, answered := errors.AsType[*sr.ResponseError](err)
	switch {
	case answered && response.StatusCode == http.StatusConflict:
		return nil, fmt.Errorf("%w as incompatible with an earlier version", errRefused)
	case answered && response.ErrorCode == sr.ErrInvalidSchema.Code:
		return nil, fmt.Errorf("%w as invalid", errRefused)
	case err != nil:
		return nil, fmt.Errorf("register a version: %w", explain(err))
	case id <= 0:
		return nil, errNoSchema
	}
	found, err := c.get(ctx, schemaName{subject: name.subject, id: id})
	if err != nil {
		return nil, err
	}
	return c.compile(ctx, found, false)
}

// confirmUnknown decides what it means that a record's schema was not served. Redpanda answers
// "forbidden" for an id that does not exist, and Karapace "not found" for one that the user may not
// read. The schema therefore counts as not registered only while the registry serves others: that
// of the topic's subject, or one that the topic has used. If the topic has no subject, any subject will do.
func (c client) confirmUnknown(ctx context.Context, subject string, used schemaName, answer error) error {
	_, err := c.get(ctx, schemaName{subject: subject, version: latest})
	switch {
	case isUnknown(err) && used.isOfRecord():
		_, err = c.get(ctx, used)
	case errors.Is(err, errNotFound):
		subjects, listing := c.api.Subjects(ctx)
		if len(subjects) > 0 || listing != nil {
			err = explain(listing)
		}
	}
	switch {
	case err != nil:
		//nolint:errorlint // neither answer is definite
		return relay.Hint(fmt.Errorf("%v, and no other schema of subject %q is served: %v", answer, subject, err), "check avro.registry.url; "+accessHint)
	case errors.Is(answer, errForbidden):
		return fmt.Errorf("%w, or not readable with these credentials", errNotFound)
	}
	return answer
}
