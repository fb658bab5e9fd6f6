package adopt

import "testing"

func TestPropose_TimesAndFlags(t *testing.T) {
	t.Parallel()
	shapes := map[string]shape{
		"flag and time": {table: events("sent boolean! = false", "sent_at timestamp"), has: has("sent_at: sent_at", "{column: sent, as: flag}")},
		"flag and indexed time": {
			table: events("sent boolean! = false", "sent_at timestamp").index("(sent_at IS NULL)", "id"),
			has:   has("{column: sent_at, as: time}", "on_sent: {sent: true}"),
		},
		"flag and time disagree": {
			events("sent boolean!", "sent_at timestamp").rows("3 sent=true sent_at=T", "2 sent=false sent_at=T"), "--sent-column sent", has("as: flag"),
		},
		"a claim before the mark": {
			events("dispatched_at timestamp", "completed_at timestamp").rows("3 dispatched_at=T completed_at=T", "1 dispatched_at=T", "3"),
			"--sent-column dispatched_at", nil,
		},
		"a consumer's time after the mark": {
			table: events("processed_at timestamp", "published_at timestamp").rows("3 published_at=T processed_at=T", "1 published_at=T", "3"),
			has:   has("{column: published_at", "!processed_at"),
		},
		"a mark in the newest rows only": {events("delivered_at timestamp").rows("12", "1 delivered_at=T"), nowOr + "--sent-column delivered_at", nil},
		"inverted flag":                  {table: events("needs_publish boolean! = true"), has: has("pending: [true], sent: false}")},
		"inverted flag and time":         {table: events("pending boolean! = true", "sent_at timestamp"), has: has("on_sent: {pending: false}")},
		"Y and N":                        {table: events("sent_yn character(1)! = 'N'::bpchar"), has: has(`pending: ["N"], sent: "Y"}`)},
		"a flag with a third value": {
			events("processed integer! = 0").rows("5 processed=2", "1 processed=1", "9 processed=0"),
			"--status-column processed --pending 0 --sent-value 2", nil,
		},
		"a flag with a value for failures": {
			table: events("is_sent integer! = 0").rows("5 is_sent=1", "20 is_sent=0", "1 is_sent=-1"), has: has("pending: [0], sent: 1}", "is_sent -1 is unknown"),
		},
		"a flag that starts as true": {events("sent boolean! = true").rows("2 sent=true", "2 sent=false"), "--status-column sent --pending false --sent-value true", nil},
		"unknown flag":               {events("erledigt boolean! = false"), nowOr + "--sent-column erledigt", has("as: flag")},
		"unknown inverted flag":      {events("offen boolean! = true"), nowOr + "--status-column offen --pending true --sent-value false", nil},
		"unknown time":               {events("versandt timestamp").rows("3 versandt=T", "3"), "--sent-column versandt", has("as: time")},
		"unknown time with an index": {table: events("versandt timestamp").rows("3 versandt=T", "3").index("versandt IS NULL", "id"), has: has("{column: versandt")},
		"publish_date by evidence":   {table: events("publish_date timestamp").rows("3 publish_date=T", "3"), has: has("{column: publish_date")},
		"publish_at as a schedule":   {table: events("publish_at timestamp", "sent boolean!"), has: has("available_at: publish_at")},
		"zero as unsent":             {table: events("sent_at bigint! = 0"), has: has("{column: sent_at, as: epoch}")},
		"a zero time": {
			events("sent_at timestamp!").rows("2 sent_at=T", "2 sent_at=0001-01-01"),
			`--read-only --start beginning --where "sent_at < '1971-01-01'"`, has("as: cursor"),
		},
		"a time that has a default": {events("sent_at timestamp = now()"), nowOr + "--sent-column sent_at", nil},
		"locks are cleared": {
			table: events("sent_at timestamp", "locked_by text", "locked_until timestamp", "claim_id text", "last_error text", "updated_at timestamp!"),
			has:   has("on_sent: {locked_by: null, locked_until: null}", "last_error: last_error", "updated_at: updated_at"),
		},
	}
	for _, name := range []string{"ProcessedOnUtc", "datesent", "date_published", "sentToKafkaAt", "DISPATCHED_TS", "publishedat"} {
		shapes[name] = shape{table: events(name + " timestamp"), has: has("{column: " + name + ", as: time}")}
	}
	for _, name := range []string{"isSent", "has_been_published", "processed_flag", "was_delivered"} {
		shapes[name] = shape{table: events(name + " boolean!"), has: has("{column: " + name + ", as: flag}")}
	}
	checkShapes(t, shapes)
}

func TestPropose_Statuses(t *testing.T) {
	t.Parallel()
	const fresh = "status text! = 'NEW'::text"
	checkShapes(t, map[string]shape{
		"from the sample": {
			table: events("delivery_state text!").rows("5 delivery_state=Sent", "1 delivery_state=Failed", "1 delivery_state=Cancelled", "1 delivery_state=InProgress", "5 delivery_state=Pending"),
			has:   has("pending: [Pending], sent: Sent, dead: Failed, processing: [InProgress], ignore: [Cancelled]}", "--take-over", "--pending Failed"),
		},
		"from a CHECK of an empty table": {
			table: events(fresh).check(`CHECK (((status)::text = ANY ((ARRAY['NEW'::character varying, 'DONE'::character varying])::text[])))`),
			has:   has("pending: [NEW], sent: DONE}"),
		},
		"no sent value is known":    {events(fresh).rows(), nowOr + "--status-column status --pending NEW --sent-value SENT", nil},
		"no pending value is known": {events("status text!").rows("9 status=sent"), nowOr + "--status-column status --pending pending --sent-value sent", nil},
		"pending by a partial index": {
			table: events("status text!").rows("9 status=sent").index("(status = 'offen'::text)", "id"), has: has("pending: [offen]"),
		},
		"a closed list without a sent value": {events(fresh).check("CHECK (status IN ('NEW', 'PROCESSING'))"), nowOr + `--read-only --start beginning --where "status = 'NEW'" | --unused status | ` + "--status-column status --pending NEW --delete", has("as: delete")},
		"numbers beside a time": {
			table: events("status integer!", "sent_at timestamp").rows("5 status=2 sent_at=T", "1 status=9", "9 status=0"),
			has:   has("pending: [0], sent: 2}", "sent_at: sent_at", "status 9 is unknown"),
		},
		"only failed numbers are left": {
			events("status integer!", "sent_at timestamp").rows("5 status=1 sent_at=T", "1 status=3"), "--status-column status --pending 3 --sent-value 1", nil,
		},
		"two numbers":                    {table: events("status integer! = 0").rows("5 status=1", "5 status=0"), has: has("pending: [0], sent: 1}", "The oldest rows have")},
		"two numbers and few old rows":   {events("status integer! = 0").rows("2 status=1", "5 status=0"), "--status-column status --pending 0 --sent-value 1", nil},
		"the higher number is the newer": {events("status integer!").rows("5 status=0", "5 status=1"), "--status-column status --pending 1 --sent-value 0", nil},
		"the oldest rows are claimed": {
			events("status integer! = 0", "locked_at timestamp").rows("5 status=1 locked_at=T", "5 status=0"), "--status-column status --pending 0 --sent-value 1", nil,
		},
		"the oldest rows have failed": {
			events("status integer! = 0", "error text").rows("5 status=2 error=?", "5 status=0"), "--status-column status --pending 0 --sent-value 1", has("dead: 2"),
		},
		"three numbers": {events("status integer! = 0").rows("5 status=2", "9 status=0", "1 status=3"), "--status-column status --pending 0 --sent-value 2", nil},
		"a third number after many attempts": {
			table: events("status integer!", "retries integer!").rows("5 status=2 retries=0", "9 status=1 retries=0", "1 status=-1 retries=50"),
			has:   has("pending: [1], sent: 2, dead: -1}"),
		},
		"two numbers with errors": {
			events("status integer! = 0", "error text", "done_at timestamp").rows("5 status=1 done_at=T", "30 status=0", "1 status=2 error=?", "1 status=3 error=? done_at=T"),
			"--ignore 2", nil,
		},
		"a time that every attempt writes": {
			events("status integer! = 0", "error text", "processed_at timestamp").rows("5 status=2 processed_at=T", "2 status=0 processed_at=T error=?", "9 status=0"),
			"--status-column status", has("sent_at: processed_at", "pending: [0], sent: 2}"),
		},
		"PUBLISHED may mean pending": {
			events("status text!").rows("5 status=COMPLETED", "9 status=PUBLISHED"), "--status-column status --pending PUBLISHED --sent-value COMPLETED", has("pending: [PUBLISHED]"),
		},
		"NULL is pending":          {table: events("status text").rows("5 status=SENT", "5"), has: has("pending: [null]")},
		"a frequent unknown value": {events(fresh).rows("5 status=SENT", "5 status=LATER", "5 status=NEW"), "--ignore LATER", has("ignore: [LATER]")},
		"failed beside dead":       {events(fresh).rows("5 status=SENT", "1 status=DEAD", "1 status=FAILED"), "--pending FAILED", has("pending: [NEW, FAILED], sent: SENT, dead: DEAD}")},
		"failed in the index": {
			table: events(fresh).rows("5 status=SENT", "1 status=DEAD", "1 status=FAILED").index("status IN ('NEW', 'FAILED')", "id"),
			has:   has("pending: [NEW, FAILED]"),
		},
		"failed with attempts left": {
			events(fresh, "attempts integer!", "max_attempts integer!").rows("5 status=SENT", "1 status=FAILED attempts=1 max_attempts=5"), "--pending FAILED", nil,
		},
		"the time of giving up": {
			table: events(fresh, "failed_at timestamp").rows("5 status=SENT", "1 status=FAILED failed_at=T"), has: has("on_dead: {failed_at: now}", "where: \n"),
		},
		"the index is on the time": {
			table: events(fresh, "sent_at timestamp").rows("5 status=SENT sent_at=T").index("sent_at IS NULL", "id"),
			has:   has("{column: sent_at, as: time}", "sent: SENT"),
		},
		"status and time disagree": {
			events(fresh, "sent_at timestamp").rows("5 status=SENT sent_at=T", "2 status=NEW sent_at=T", "2 status=NEW"), "--sent-column sent_at", has("as: time", "status:"),
		},
		"the status of an order": {
			table: events("status text!", "sent_at timestamp").rows("2 status=paid sent_at=T", "2 status=pending sent_at=T", "2 status=paid", "2 status=pending"),
			has:   has("as: time", "!status:"),
		},
		"a status that nobody updates": {table: events(fresh, "sent_at timestamp").rows("5 status=NEW sent_at=T", "5 status=NEW"), has: has("as: time", "!status:")},
		"a status of unknown name":     {events("etat varchar(10)! = 'pending'").rows("3 etat=sent", "3 etat=pending"), "--status-column etat --pending pending --sent-value sent", nil},
	})
}

func TestPropose_RowsThatWereGivenUp(t *testing.T) {
	t.Parallel()
	const sent = "sent_at timestamp"
	checkShapes(t, map[string]shape{
		"flag":      {table: events(sent, "is_dead boolean! = false"), has: has("{column: is_dead, pending: [false], dead: true}")},
		"times":     {table: events(sent, "dead_lettered_at timestamp", "deleted_at timestamp"), has: has("where: dead_lettered_at IS NULL AND deleted_at IS NULL")},
		"failed_at": {events(sent, "failed_at timestamp", "deleted_at timestamp").rows("2 sent_at=T", "1 failed_at=T"), "--where 'failed_at IS NULL'", has("failed_at IS NULL AND deleted_at IS NULL")},
		"a flag after many attempts": {
			table: events(sent, "errored boolean! = false", "attempts integer!").rows("2 sent_at=T errored=false", "1 errored=true attempts=3"), has: has("{column: errored, pending: [false], dead: true}"),
		},
		"expired":            {events(sent, "expires_at timestamp").rows("2 sent_at=T", "1 expires_at=T"), "--where 'expires_at IS NULL OR expires_at > CURRENT_TIMESTAMP'", nil},
		"a time to clean up": {table: events(sent, "expires_at timestamp").rows("2 sent_at=T expires_at=T", "1"), has: has("where: \n")},
		"a passing failure":  {table: events(sent, "failed_at timestamp").rows("2 sent_at=T failed_at=T", "1 failed_at=T"), has: has("where: \n")},
		"a limit":            {table: events(sent, "attempts integer!", "max_attempts integer!").rows("1 attempts=5 max_attempts=5"), has: has("where: attempts < max_attempts", "!attempts: attempts")},
		"many attempts":      {events(sent, "retry_count integer!").rows("1 retry_count=10", "3 retry_count=0"), "--where 'retry_count < 10'", has("!attempts:")},
		"an index": {
			events(sent, "gesperrt boolean!").rows("1 gesperrt=true", "3 gesperrt=false").index("sent_at IS NULL AND NOT gesperrt", "id"), "--where 'gesperrt = false'", nil,
		},
	})
}

func TestPropose_TablesWithoutAMark(t *testing.T) {
	t.Parallel()
	checkShapes(t, map[string]shape{
		"nothing could hold the progress": {
			table: events("created_at timestamp!").beside(table("line_items", "id bigint", "position integer")).beside(table("inbox", "message_id uuid", "processed_at timestamp")),
			asks:  unmarked, has: has("as: delete"),
		},
		"Postrider's own tables": {
			table: events().beside(table("p_lane", "lane integer")).beside(table("p_hold", "id text")).beside(table("p_cursor", "position bigint")), asks: unmarked, has: has("as: delete"),
		},
		"a cursor": {
			table: events().rows("1 id=7", "1 id=9").beside(table("outbox_state", "last_sent_id bigint").rows("1 last_sent_id=7")), has: has("start: {after: 7}"),
		},
		"two cursors": {
			events().rows("1 id=9").beside(table("consumer_offsets", "name text", "position bigint").rows("1 position=8", "1 position=4")), "--read-only --start-after 4", nil,
		},
		"a cursor of the next id": {events().rows("1 id=9").beside(table("outbox_cursor", "next_id bigint").rows("1 next_id=8")), "--read-only --start-after 7", nil},
		"a table of deliveries": {
			events().beside(table("outbox_deliveries", "outbox_id bigint", "at timestamp")),
			`--read-only --start beginning --where 'NOT EXISTS (SELECT 1 FROM "public"."outbox_deliveries" d WHERE d.outbox_id = t.id)'`, nil,
		},
		"an event store":                 {table("facts", "stream_id uuid", "version integer!", "type text!", "data jsonb!").key("stream_id", "version"), now, has("id: [stream_id, version]", "key: stream_id")},
		"a sent_at that is always there": {events("sent_at timestamp!"), unmarked, has("as: delete")},
		"a log by name":                  {table("audit_log", "id bigint", "payload jsonb"), now, nil},
		"a long history":                 {events("created_at timestamp!").rows("1 created_at=2020-01-01", "1 created_at=2020-06-01"), now, nil},
		"a soft delete":                  {events("deleted_at timestamp").rows("3 deleted_at=T", "3"), "--sent-column deleted_at", nil},
		"a time of queueing":             {events("enqueued_at timestamp").rows("3 enqueued_at=T"), nowOr + "--sent-column enqueued_at", nil},
		"a claim that stays":             {events("picked_at timestamp").rows("3 picked_at=T"), nowOr + "--sent-column picked_at", nil},
		"a foreign status":               {events("zustand text! = 'neu'").rows("3 zustand=fertig"), nowOr + "--status-column zustand --pending neu --sent-value fertig", nil},
		"a broker's id":                  {events("remote_id text").rows("3 remote_id=?", "3"), "--read-only --start beginning --where 'remote_id IS NULL'", nil},
		"a deadline":                     {table: events("deliver_by timestamp", "locked_at timestamp").rows("3", "1 locked_at=T"), asks: unmarked, has: has("as: delete")},
		"a broker offset":                {events("ack_no bigint").rows("3 ack_no=?", "3"), "--read-only --start beginning --where 'ack_no IS NULL'", nil},
	})
}

func TestPropose_Message(t *testing.T) {
	t.Parallel()
	const sent = "sent_at timestamp"
	checkShapes(t, map[string]shape{
		"text ids":           {table: table("outbox", "id text", "payload text", sent).rows("1 id=01J8ZK3"), has: has("id_as: text")},
		"uuids as text":      {table: table("outbox", "id text", "payload text", sent).rows("1 id=3F2504E0-4F89-11D3-9A0C-0305E82C3301"), has: has("!id_as")},
		"a destination":      {table: table("outbox", "id bigint", "aggregate_type text!", "topic_name text!", "payload text", sent), has: has("topic: topic_name")},
		"a mail's subject":   {table: table("mail_outbox", "id bigint", "recipient text", "subject text", "body text", sent), has: has(`topic: "=mail"`)},
		"an empty exchange":  {table("outbox", "id bigint", "exchange text", "routing_key text!", "payload text", sent).rows("3"), "--topic routing_key", nil},
		"a payload by words": {table: table("outbox", "id bigint", "type text", "SerializedMessage text", sent), has: has("payload: SerializedMessage")},
		"an event's name":    {table("outbox", "id bigint", "event varchar(80)", "args jsonb", sent), "--type event", has("payload: args", "type: event")},
		"an unknown payload": {table("outbox", "id bigint", "type text", "inhalt text", sent), "--payload inhalt", nil},
		"two images":         {table: table("outbox", "id bigint", "old_row jsonb", "new_row jsonb", sent), has: has("payload: [old_row, new_row]")},
		"a payload elsewhere": {
			table("outbox", "id bigint", "event_id bigint!", sent).beside(table("events", "id bigint", "payload jsonb")), "--payload event_id,", has("payload: [event_id]"),
		},
		"headers in a text": {table: events(sent, "headers text", "trace_id text").rows("1 headers=tenant"), has: has("headers: headers", "extra_headers: {trace_id: trace_id}")},
		"reserved headers": {
			table: events(sent, "headers jsonb").rows("1 headers=id|tenant"), has: has(`extra_headers: {tenant: "headers->tenant"}`, "!\nheaders:", "reserves"),
		},
	})
}

func TestAnswers_Check(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"--read-only", "--delete"},
		{"--delete", "--sent-value", "x"},
		{"--start", "yesterday"},
		{"--start", "now", "--start-after", "1"},
		{"--sent-column", "nowhere"},
		{"--pending", "a", "--sent-value", "a"},
		{"--preset", "nobody"},
		{"--preset", "cap"},
	} {
		if answers(t, args).Check(events()) == nil {
			t.Errorf("%v is accepted", args)
		}
	}
}
