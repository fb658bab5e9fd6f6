package operate

// PageQuery is the statement for a search without texts.
func PageQuery(o Outbox, s Search) string {
	text, _, _ := o.on(o.DB).Render(own{Outbox: o}.pageQuery(s))
	return text
}
