package capture

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A trigger has to name the columns that it reads. It first tests that they exist, and that each
// still holds text or still holds bytes. If not, it reads them one by one, and records the miss as
// an event that is scheduled for mysqlNever. That event has the payload, and a header for each
// column that could be read. The header's first letter is t for a text, b for bytes and n for NULL.
//
// The handlers cover only statements that use no table. They can therefore never catch a deadlock,
// a lock's timeout, or any other error that rolls the transaction back.
const mysqlTrigger = `BEGIN
DECLARE postrider_fits BOOL;
BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;
    SET postrider_fits = {fits};
END;
IF postrider_fits THEN
{insert};
ELSE BEGIN
    DECLARE postrider_reason, postrider_text, postrider_row LONGTEXT CHARACTER SET utf8mb4;
    DECLARE postrider_same BOOL;
    DECLARE postrider_payload LONGBLOB;
    SET postrider_row = JSON_OBJECT({source});
    BEGIN
        DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;{reads}
    END;
    SET postrider_reason = COALESCE(postrider_reason, 'a column has another type');
    INSERT INTO {into} (topic, payload, headers, available_at, last_error) VALUES ('` + InvalidTopic + `', postrider_payload,
        JSON_SET(postrider_row, '$."` + unmappedHeader + `"', CONCAT(postrider_reason)), ` + mysqlNever + `, postrider_reason);
END; END IF;
END`

const (
	// mysqlNever is far away, but within the range of a time.Duration from now.
	mysqlNever = "'2200-01-01 00:00:00'"
	// mysqlUnmapped selects the unmapped rows, by the index of scheduled rows.
	mysqlUnmapped = "state = 1 AND due_at = " + mysqlNever + ` AND JSON_CONTAINS_PATH(headers, 'one', '$."` + unmappedHeader + `"')`
	// mysqlMissed is the outbox's alias in a statement that both reads it and writes it.
	mysqlMissed = "postrider_missed"
)

func mysqlBody(_ TableName, into string, r row) string {
	var fits []string
	var reads strings.Builder
	set := func(variable, value string) { fmt.Fprintf(&reads, "\n        SET postrider_%s = %s;", variable, value) }
	keep := func(header string) {
		set("row", "COALESCE(JSON_MERGE_PATCH(postrider_row, JSON_OBJECT("+mysqlLiteral(header)+", CONCAT(postrider_text))), postrider_row)")
	}
	for _, c := range r.columns() {
		value, retyped := "NEW."+mysql.Quote(c.Name), &Column{Name: c.Name, Type: "blob"}
		same := "CHARSET(CONCAT(" + value + ")) <> 'binary'" // without CONCAT, numbers and times are binary too
		if c.Binary() || c.Type == "bit" {
			same, retyped.Type = "CHARSET(CONCAT("+value+")) = 'binary'", "text"
		}
		if fits = append(fits, same); mysqlText(c) != mysqlText(&Column{Name: c.Name}) { // a function can refuse the new type
			fits = append(fits, "CHARSET("+mysqlText(c)+") <> ''")
		}
		set("same", "NULL")
		set("same", same)
		same = "postrider_same"
		set("reason", "COALESCE(postrider_reason, CASE WHEN postrider_same IS NULL THEN "+mysqlLiteral(isMissing(c))+
			" WHEN NOT postrider_same THEN "+mysqlLiteral(isRetyped(c))+" END)")
		if slices.Contains(r.texts(), c) {
			tagged := func(c *Column) string { return "CONCAT('" + mysqlTag(c) + "', " + mysqlText(c) + ")" }
			set("text", "NULL")
			set("text", "COALESCE(IF("+same+", "+tagged(c)+", "+tagged(retyped)+"), 'n')")
			keep(mysqlColumnHeader(c))
		}
		if c == r.payload {
			bytes := func(c *Column) string { return "CAST(" + mysqlNew(row{payload: c}).payload + " AS BINARY)" }
			set("text", "NULL")
			set("payload", "IF("+same+", "+bytes(c)+", "+bytes(retyped)+")")
			set("text", "IF(postrider_payload IS NULL, IF("+value+" IS NULL, 'n', NULL), IF("+same+", '"+mysqlTag(c)+"', '"+mysqlTag(retyped)+"'))")
			keep(mysqlPayloadHeader(c))
		}
	}
	return strings.NewReplacer(
		"{fits}", strings.Join(fits, "\n        AND "), "{insert}", mysqlInsert(into, r), "{into}", into,
		"{source}", mysqlLiteral(SourceHeader)+", "+mysqlLiteral(r.source), "{reads}", reads.String(),
	).Replace(mysqlTrigger)
}

func mysqlTag(c *Column) string {
	if c.Binary() {
		return "b"
	}
	return "t"
}

func mysqlColumnHeader(c *Column) string { return "column:" + c.Name }

func mysqlPayloadHeader(c *Column) string { return "payload:" + c.Name }

// mysqlKept returns the expression for a header of an unmapped row.
func mysqlKept(header string) string {
	return "CONVERT(JSON_UNQUOTE(JSON_EXTRACT(headers, CONCAT('$.', JSON_QUOTE(" + mysqlLiteral(header) + ")))) USING utf8mb4)"
}

// mysqlKeptText returns the expression for a column's text in an unmapped row.
func mysqlKeptText(c *Column) string {
	kept := mysqlKept(mysqlColumnHeader(c))
	return "IF(" + kept + " = 'n', NULL, SUBSTRING(" + kept + ", 2))"
}

// mysqlUnmappedFrom selects the unmapped rows of the table that a literal names.
func mysqlUnmappedFrom(source string) string {
	return mysqlUnmapped + " AND CAST(" + mysqlKept(SourceHeader) + " AS BINARY) = CAST(" + source + " AS BINARY)"
}

// mysqlSource finds the literal with which a trigger names its table in an unmapped row.
var mysqlSource = regexp.MustCompile(`SET postrider_row = JSON_OBJECT\('` + SourceHeader + `', ('[^'\\]*'|CONVERT\(UNHEX\('\w*'\) USING utf8mb4\))\);`)

func mysqlInherit(outbox TableName, old trigger, r row, all map[TableName]row) []string {
	former := mysqlSource.FindStringSubmatch(old.body)
	if former == nil {
		return nil
	}
	for _, other := range all {
		if mysqlLiteral(other.source) == former[1] {
			return nil
		}
	}
	return []string{"UPDATE " + outbox.quoted(mysql) + ` SET headers = JSON_SET(headers, '$."` + SourceHeader + `"', ` + mysqlLiteral(r.source) +
		")\nWHERE " + mysqlUnmappedFrom(former[1])}
}

// mysqlComplete writes new events for the unmapped rows that have all mapped columns, as after a
// column was dropped. It deletes those rows afterwards, so a run that is cut off leaves duplicates.
func mysqlComplete(outbox TableName, r row) []string {
	where := mysqlUnmappedFrom(mysqlLiteral(r.source))
	require := func(header string, c *Column) {
		where += "\n    AND LEFT(" + mysqlKept(header) + ", 1) IN ('n', '" + mysqlTag(c) + "')"
	}
	require(mysqlPayloadHeader(r.payload), r.payload)
	for _, c := range r.texts() {
		require(mysqlColumnHeader(c), c)
	}
	table, values := outbox.quoted(mysql), mysqlValues(r, reader{mysqlKeptText, "payload", mysqlNew(r).contentType})
	return []string{
		"INSERT INTO " + table + " " + mysqlColumns + "\nSELECT " + strings.Join(values, ",\n    ") +
			"\nFROM " + table + " AS " + mysqlMissed + " WHERE " + where + "\nORDER BY id",
		"DELETE FROM " + table + " WHERE " + where,
	}
}
