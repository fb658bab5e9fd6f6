// Package adopt looks at an outbox table that a team already has and proposes the
// mapping by which a relay reads it. It alters nothing.
//
// The work has three steps. [Look] reads the table's catalog entry. [Table.Survey] adds the
// neighbouring tables and a bounded sample of the rows, without payloads. [Table.Propose]
// decides from that evidence alone, so its rules are tested without a database. Where the
// evidence allows two readings, Propose returns [Questions] instead of a mapping.
//
// Propose runs a sequence of finders, one for each part of the mapping. A finder reads the table
// and the answers, takes columns from the columnPool, writes its decision into the draft, and
// adds notes and questions to the report.
//
// Three rules limit the harm of a wrong reading. Rows are deleted only if the user says so, or if
// their framework deletes them too. An unmapped column that could be the key, the order, the
// headers or the event id causes a question. The summary lists every column that is not sent.
package adopt
