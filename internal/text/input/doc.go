// Package input parses values as people type or paste them: numbers, truth values, durations,
// times, event ids and the text of small files. Flags, environment variables, the configuration
// file, broker options and the web page all use it, so each kind of value has one set of forms.
// docs/reference/input.md lists them. Package connstr does the same for URLs.
package input
