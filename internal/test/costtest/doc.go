// Package costtest counts the round trips, examined rows and bytes of calls to a database.
package costtest
