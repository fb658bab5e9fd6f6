package existing

import "slices"

// enoughOld is how many of the oldest rows must have a number before it is taken for "sent".
const enoughOld = 5

// hasFailed reports whether a row has an error text or a count of attempts as high as a
// relay's limit.
func (t *Table) hasFailed(r Row) bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool {
		role := t.role(&c)
		return role == roleError && c.Nullable && isSet(&c)(r) || role == roleAttempts && number(r[c.Name]) >= manyAttempts
	})
}

// all reports whether the sample has rows of a value, and all of them pass the test.
func (s *statusReader) all(value string, test func(Row) bool) bool {
	return s.rows(value) > 0 && !s.Sample.any(func(r Row) bool { return r[s.c.Name] == value && !test(r) })
}

// weighErrors takes a number for a failure if all its rows have failed. Such a row may have
// the sent time too, which some relays write for every attempt.
func (s *statusReader) weighErrors() {
	initial, _ := s.initial()
	failed := slices.DeleteFunc(s.in(stateUnknown), func(v string) bool {
		return !isNumber(v) || v == "0" || v == initial || !s.all(v, s.hasFailed)
	})
	for _, v := range failed {
		to := stateFailed
		if len(failed) > 1 { // one of them is probably tried again
			to = stateUnclear
		}
		s.infer(v, to)
	}
}

// weighAge reads numbers that no mark explains. It decides only where two are left: the
// lower is the default or the first of a count, and the higher is that of the oldest rows.
func (s *statusReader) weighAge() {
	left := s.in(stateUnknown, statePending)
	if s.role(s.c) == roleSent && slices.Contains(left, "0") && slices.Contains(left, "1") {
		left = []string{"0", "1"} // a flag such as is_sent with further values
	}
	if s.mark != nil || len(s.in(stateSent)) > 0 || len(left) != 2 || !isNumber(left[0]) || !isNumber(left[1]) || s.Sample == nil || s.Sample.Ordered < enoughOld {
		return
	}
	slices.SortFunc(left, func(a, b string) int { return int(number(a) - number(b)) })
	pending, sent := left[0], left[1]
	_, hasDefault := s.initial()
	starts := s.states[pending] == statePending || !hasDefault && (pending == "0" || pending == "1") && s.rows(pending) > 0
	oldest := !slices.ContainsFunc(s.Sample.Rows[:enoughOld], func(r Row) bool { return r[s.c.Name] != sent })
	if starts && oldest && s.states[sent] == stateUnknown && !s.Sample.any(func(r Row) bool { return r[s.c.Name] == sent && s.isClaimed(r) }) {
		s.infer(pending, statePending)
		s.infer(sent, stateSent)
		s.note("The oldest rows have %s %s, so that value counts as sent and %s as pending. If your application means otherwise, give --pending and --sent-value.", s.c.Name, sent, pending)
	}
}

func (t *Table) isClaimed(r Row) bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool { return t.role(&c) == roleClaim && isSet(&c)(r) })
}
