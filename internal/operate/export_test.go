package operate

// PageQuery is the statement for a search without texts.
func PageQuery(o Outbox, s Search) string {
	text, _ := o.expand(own{Outbox: o}.pageQuery(s))
	return text
}
