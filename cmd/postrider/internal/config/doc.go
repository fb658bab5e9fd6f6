// Package config is the configuration of the postrider command: its one file,
// the environment and the flags, read in layers and checked as a whole.
//
// One struct, [Config], says everything: the decoder, the checks of unknown
// fields and wrong types, the defaults, the redacted print and the JSON Schema
// all walk it by reflection, so that none of them can fall behind the others.
// The tags of a field are:
//
//	yaml     its name
//	default  its value when nothing is said (text, decoded like any other)
//	enum     the allowed values, separated by commas
//	off      "true": a text without an enum that can also be the word "off"
//	url      "true": printed without the password and the secret options in it
//	doc      its description in the JSON Schema and in docs/reference/configuration.md
//
// The fields of an embedded struct count as fields of the section that embeds it.
// [Config.Redacted] must mask any secret field that has no url tag.
// Every problem is found at once and carries its path. Values that came from a
// variable, and values of secret fields, are never quoted in a problem.
package config
