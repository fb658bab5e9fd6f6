// Package spec documents the settings of a relay and what it reports. Applications use these types
// through their aliases in package relay.
package spec
