package report

import "slices"

// peers are the contestants of Postrider, Debezium and the loop. A name is empty if there is none.
type peers [3]string

// ours leaves only Postrider.
func (p peers) ours() peers { return peers{p[0]} }

// A row shows one figure of three peers.
type row struct {
	label  string
	figure Figure
	peers  peers
}

// A table has rows of one database. Its title heads the column of the labels.
type table struct {
	title    string
	database Database
	rows     []row
}

// standard returns the contestants that deliver from a database to JetStream.
func standard(d Database) peers {
	return map[Database]peers{
		Postgres: {"postrider", "debezium", "loop"},
		MySQL:    {"postrider-mysql", "debezium-mysql", "loop-mysql"},
		MongoDB:  {"postrider-mongodb", "debezium-mongodb", "loop-mongodb"},
	}[d]
}

// cleaning returns the contestants that leave no row behind.
func cleaning(d Database) peers {
	p := standard(d)
	return peers{p[0] + "-0s", p[1] + "-cleanup", p[2]}
}

func steadyRows(p peers) []row {
	return []row{
		{"Commit to consumer, p50 in ms", P50, p},
		{"Commit to consumer, p99 in ms", P99, p},
		{"The server's CPU, writers included, % of a core", DatabaseCPU, p},
	}
}

// headlines are the rows of the chart.
func headlines(d Database) []row {
	return append(steadyRows(standard(d)),
		row{"Drain, events/s", DrainRate, standard(d)},
		row{"Drain with clean-up and without history, events/s", CleanRate, cleaning(d)})
}

// highestRows compare relays that leave no row in the outbox, so Debezium has its job in each.
func highestRows(d Database) []row {
	withHistory := cleaning(d)
	withHistory[0] = standard(d)[0]
	return []row{
		{"Highest sustained rate with 1 event in a transaction, events/s", HighestOfOne, withHistory},
		{"The same without Postrider's history", HighestOfOne, cleaning(d)},
		{"Highest sustained rate with 100 events in a transaction, events/s", HighestOfHundred, withHistory},
		{"The same without Postrider's history", HighestOfHundred, cleaning(d)},
	}
}

func memoryRow(d Database) row {
	return row{"Peak memory of all relays in a drain, MiB", PeakMemory, standard(d)}
}

// writerRows are measured only on PostgreSQL.
func writerRows() []row {
	return []row{
		{"Commit rate of 16 writers, relative to their rate without an outbox", BusinessRatio, standard(Postgres)},
		{"WAL bytes for each event", WALPerEvent, standard(Postgres)},
	}
}

func summaryTables() []table {
	rows := slices.DeleteFunc(headlines(Postgres), func(r row) bool { return r.figure == P99 || r.figure == CleanRate })
	highest := slices.DeleteFunc(highestRows(Postgres), func(r row) bool { return r.peers == cleaning(Postgres) })
	return []table{{"PostgreSQL to JetStream", Postgres, slices.Concat(rows, highest, []row{memoryRow(Postgres)}, writerRows())}}
}

func comparisonTables() []table {
	common := func(d Database) []row {
		return append(slices.Concat(headlines(d), highestRows(d)), memoryRow(d),
			row{"The CPU of all relays, % of a core", RelayCPU, standard(d)},
			row{"Relays that own lanes in the steady load", Delivering, standard(d).ours()})
	}
	noTriggers, kafka := peers{"postrider-no-triggers"}, peers{"postrider-kafka", "debezium-kafka"}
	large, polling := peers{"postrider-8k", "debezium-8k"}, peers{"postrider-mysql-poll", "debezium-mysql"}
	return []table{
		{"PostgreSQL to JetStream", Postgres, slices.Concat(common(Postgres), writerRows(), []row{
			{"WAL bytes for each event until it is removed, beside a standby", WALOverLife, peers{"postrider-standby", "debezium-standby"}},
			{"Events not yet delivered when the 16 writers stop, %", Behind, standard(Postgres)},
			{"Without triggers: the server's CPU, % of a core", DatabaseCPU, noTriggers},
			{"Without triggers: relative commit rate of 16 writers", BusinessRatio, noTriggers},
		})},
		{"PostgreSQL to JetStream, events of 8 kB", Postgres, steadyRows(large)},
		{"PostgreSQL to Kafka", Postgres, []row{
			{"Commit to consumer, p50 in ms", P50, kafka},
			{"Commit to consumer, p99 in ms", P99, kafka},
			{"Drain, events/s", DrainRate, kafka},
			{"Drain of a captured table with expanded JSON, events/s", DrainRate, peers{"postrider-expanded", "debezium-expanded"}},
		}},
		{"PostgreSQL 2 ms away, the broker 20 ms away", Postgres, []row{
			{"Drain of 10 keys to JetStream, events/s", DistantRate, peers{"postrider-far-10", "debezium-far-10"}},
			{"Drain of 10,000 keys to JetStream, events/s", DistantRate, peers{"postrider-far-10000", "debezium-far-10000"}},
			{"Drain of 10 keys to Kafka, events/s", DistantRate, peers{"postrider-kafka-far-10", "debezium-kafka-far-10"}},
			{"Drain of 10,000 keys to Kafka, events/s", DistantRate, peers{"postrider-kafka-far-10000", "debezium-kafka-far-10000"}},
		}},
		{"MySQL to JetStream, default mode", MySQL, append(steadyRows(polling), row{"Drain, events/s", DrainRate, polling})},
		{"MySQL to JetStream, `read: tail`", MySQL, common(MySQL)},
		{"MongoDB to JetStream", MongoDB, common(MongoDB)},
	}
}

func sustainedTables() (all []table) {
	for _, d := range Databases() {
		load := func(setup string, part Part, p peers) []row {
			return []row{
				{setup + ": p50 in ms", P50.In(part), p},
				{setup + ": p99 in ms", P99.In(part), p},
				{setup + ": the server's CPU, %", DatabaseCPU.In(part), p},
			}
		}
		estimate := func(setup string, part Part) []row {
			return []row{
				{setup + ": mean fetch, ms", FetchTime.In(part), standard(d).ours()},
				{setup + ": estimated wait, ms", Estimate.In(part), standard(d).ours()},
			}
		}
		all = append(all, table{d.title(), d, slices.Concat(
			load("Plain load", Sustained, standard(d)), estimate("Plain load", Sustained),
			load("Shared lanes", Sharing, standard(d).ours()), estimate("Shared lanes", Sharing),
			load("Old snapshot", OldSnapshot, standard(d)),
		)})
	}
	return all
}

// Shown returns the figures that the tables show of a contestant.
func Shown(contestant string) (figures []Figure) {
	for _, t := range slices.Concat(comparisonTables(), sustainedTables()) {
		for _, r := range t.rows {
			if slices.Contains(r.peers[:], contestant) {
				figures = append(figures, r.figure)
			}
		}
	}
	return figures
}
