package config

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// YAML spells the configuration, with every default, as a file that can be read
// again. Show only what [Config.Redacted] returned.
func (c *Config) YAML() ([]byte, error) {
	return yaml.Marshal(treeOf(reflect.ValueOf(c).Elem()))
}

// BriefYAML returns a file for people to read, with only the fields that are neither zero nor at
// their default. Texts are escaped so that they are not read as variables, except for URLs.
func (c *Config) BriefYAML() ([]byte, error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(briefNode(reflect.ValueOf(c).Elem())), encoder.Close())
	return out.Bytes(), err
}

func briefNode(v reflect.Value) *yaml.Node {
	text := func(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s} }
	n := &yaml.Node{Kind: yaml.MappingNode}
	switch v.Kind() {
	case reflect.Struct:
		for _, f := range fieldsOf(v.Type()) {
			switch slot := v.FieldByIndex(f.index); {
			case slot.IsZero() || isEmpty(slot) || fmt.Sprint(slot) == f.byDefault:
			case f.url, (v.Type() == reflect.TypeFor[Registry]() || v.Type() == reflect.TypeFor[OAuth]()) && slot.Kind() == reflect.String: // it may refer to a variable
				n.Content = append(n.Content, text(f.name), text(slot.String()))
			default:
				n.Content = append(n.Content, text(f.name), briefNode(slot))
			}
		}
	case reflect.Map:
		for _, name := range slices.SortedFunc(v.Seq(), func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) }) {
			n.Content = append(n.Content, text(name.String()), briefNode(v.MapIndex(name)))
		}
	case reflect.Slice:
		if n.Kind = yaml.SequenceNode; v.Type().Elem().Kind() == reflect.String {
			n.Style = yaml.FlowStyle
		}
		for _, item := range v.Seq2() {
			n.Content = append(n.Content, briefNode(item))
		}
	case reflect.String:
		return text(strings.ReplaceAll(v.String(), "${", "$${"))
	default:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)}
	}
	return n
}

// treeOf is the reverse of decode. Empty texts, lists and maps are left out.
func treeOf(v reflect.Value) any {
	switch {
	case v.Type() == reflect.TypeFor[Duration]() || v.Type() == reflect.TypeFor[Size]():
		return v.Interface().(interface{ String() string }).String()
	case v.Kind() == reflect.Struct:
		tree := map[string]any{}
		for _, f := range fieldsOf(v.Type()) {
			if slot := v.FieldByIndex(f.index); !isEmpty(slot) {
				tree[f.name] = treeOf(slot)
			}
		}
		if d, ok := reflect.TypeAssert[Database](v); ok && !d.lingerSet { // a value would override the read budget
			delete(tree, "linger")
		}
		if c, ok := reflect.TypeAssert[Config](v); ok && !c.Relay.publishTimeoutSet && c.mayHaveWebhook() { // a value would shorten its timeout
			relay, _ := tree["relay"].(map[string]any)
			delete(relay, "publish_timeout")
		}
		if r, ok := reflect.TypeAssert[Route](v); ok && !r.sends() { // each branch shows what it has inherited
			delete(tree, "max_attempts")
			delete(tree, "expire_after")
		}
		return tree
	case v.Kind() == reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = treeOf(v.Index(i))
		}
		return list
	case v.Kind() == reflect.Map && v.Type().Elem().Kind() != reflect.Interface:
		tree := map[string]any{}
		for name, item := range v.Seq2() {
			tree[name.String()] = treeOf(item)
		}
		return tree
	}
	return v.Interface()
}

// mayHaveWebhook also reports true for a handler, which has the same default, and for an unreadable URL.
func (c *Config) mayHaveWebhook() bool {
	mayBeWebhook := func(b Broker) bool { return slices.Contains([]string{"", "http", "https", HandlerScheme}, b.scheme()) }
	return slices.ContainsFunc(c.Brokers, mayBeWebhook)
}

func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String, reflect.Slice, reflect.Map:
		return v.Len() == 0
	case reflect.Struct:
		return v.IsZero()
	}
	return false
}
