package pgtext

import (
	"bytes"
	"context"
	"errors"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// ReadEscapedBytes makes conn read bytea values from a server with bytea_output = escape.
// pgx knows only the hex format, and its unnamed statements receive results as text. Changing
// the setting instead would not work behind a pooler. It has the signature of a hook that runs
// after connecting.
func ReadEscapedBytes(_ context.Context, conn *pgx.Conn) error {
	conn.TypeMap().RegisterType(&pgtype.Type{Name: "bytea", OID: pgtype.ByteaOID, Codec: byteaCodec{}})
	return nil
}

type byteaCodec struct{ pgtype.ByteaCodec }

func (c byteaCodec) PlanScan(m *pgtype.Map, oid uint32, format int16, target any) pgtype.ScanPlan {
	plan := c.ByteaCodec.PlanScan(m, oid, format, target)
	if plan == nil || format != pgtype.TextFormatCode {
		return plan
	}
	return eitherFormat{hex: plan, raw: c.ByteaCodec.PlanScan(m, oid, pgtype.BinaryFormatCode, target)}
}

// eitherFormat scans both text formats. A value in the escape format cannot start with \x,
// because that format doubles every backslash.
type eitherFormat struct{ hex, raw pgtype.ScanPlan }

func (p eitherFormat) Scan(src []byte, target any) error {
	if src == nil || bytes.HasPrefix(src, []byte(`\x`)) {
		return p.hex.Scan(src, target)
	}
	value, err := unescape(src)
	if err != nil {
		return err
	}
	return p.raw.Scan(value, target)
}

var errEscape = errors.New("a bytea value is neither in the hex format nor in the escape format")

// unescape decodes the escape format: \\ is a backslash, and \ooo is a byte in octal.
func unescape(src []byte) ([]byte, error) {
	value := make([]byte, 0, len(src))
	for {
		plain, rest, escaped := bytes.Cut(src, []byte(`\`))
		value = append(value, plain...)
		switch {
		case !escaped:
			return value, nil
		case len(rest) > 0 && rest[0] == '\\':
			value, src = append(value, '\\'), rest[1:]
		case len(rest) < 3:
			return nil, errEscape
		default:
			b, err := strconv.ParseUint(string(rest[:3]), 8, 8)
			if err != nil {
				return nil, errEscape
			}
			value, src = append(value, byte(b)), rest[3:]
		}
	}
}
