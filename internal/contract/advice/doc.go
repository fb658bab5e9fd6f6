// Package advice words every step that can discard or reorder events. Operators paste such steps in
// the middle of an incident, so each one keeps these rules:
//
//   - It comes after the step that keeps the events, and says what it gives up.
//   - It selects nothing but its subject. [Scope] adds the flags that select the outbox.
//   - It never picks one of several things. It names them all, or has a placeholder that selects nothing.
//   - Nothing changes it after it was quoted. Where it cannot be shown as it is, [Around] withholds it.
//
// A command stands in double quotes, or at the end of a line of its own. A test in internal/test/lint
// keeps such steps out of other packages, and cmd/postrider/internal/test/operatortest pastes each kind.
package advice
