// Package operatortest tests the commands that set up, inspect and repair an outbox, such as
// "migrate", "status", "catalog" and "retry".
package operatortest
