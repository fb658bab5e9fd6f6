package avrojson

// base64Bytes is a JSON string that stands for bytes.
type base64Bytes string

// holdsBytes reports whether the type's JSON is base64.
func (n *node) holdsBytes() bool {
	return (n.kind == "bytes" || n.kind == "fixed") && !n.isDecimal() && n.logical != "uuid"
}

// markBytes gives the bytes in a decoded value of a type their own kind again. It reuses maps and slices.
func markBytes(n *node, value any) any {
	for _, b := range n.branches {
		value = markBytes(b, value)
	}
	switch v := value.(type) {
	case string:
		if n.holdsBytes() {
			return base64Bytes(v)
		}
	case []any:
		for i := 0; i < len(v) && n.kind == "array"; i++ {
			v[i] = markBytes(n.element, v[i])
		}
	case map[string]any:
		for _, f := range n.fields {
			if member, ok := v[f.name]; ok {
				v[f.name] = markBytes(f.node, member)
			}
		}
	}
	return value
}
