package sqlinbox

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
)

// session sends the transactions of one connection to PostgreSQL, and reads their answers.
type session struct {
	pg    *pgconn.PgConn
	query string
	// direct says that no pooler is in between. The query is then prepared.
	direct bool
	// The server's clock had passed clock when the last answer arrived, at heard.
	clock serverTime
	heard time.Time
}

// serverTime is a timestamptz in its binary format, which counts microseconds.
type serverTime int64

const (
	never serverTime = math.MaxInt64 // 'infinity'

	sessionKey    = "postrider.inbox"
	statementName = "postrider_apply"
)

// answer is the outcome of one transaction.
type answer struct {
	reached string // the server's ID
	// late says that the transaction changed nothing, because it had not begun in time.
	late bool
	err  error
}

// withSession calls use with the session of a connection, which it sets up at the first time.
func (p *postgres) withSession(ctx context.Context, conn *sql.Conn, use func(*session) error) error {
	return conn.Raw(func(raw any) error {
		pg := raw.(*stdlib.Conn).Conn().PgConn()
		s, known := pg.CustomData()[sessionKey].(*session)
		if !known {
			var err error
			if s, err = p.newSession(ctx, pg); err != nil {
				return err
			}
			pg.CustomData()[sessionKey] = s
		}
		s.direct = s.direct && !p.naming.Ended()
		return use(s)
	})
}

func (p *postgres) newSession(ctx context.Context, pg *pgconn.PgConn) (*session, error) {
	s := &session{pg: pg, query: p.query}
	if pgserver.Unidentified(pg) {
		s.query = withoutID(s.query, pgserver.ID)
	}
	began := time.Now()
	direct, err := p.naming.Direct(ctx, pg)
	if err != nil && pg.IsClosed() {
		return nil, err
	}
	if !direct { // also if the server refuses to tell
		return s, nil
	}
	p.roundTrip.Note(time.Since(began))
	_, err = pg.Prepare(ctx, statementName, s.query, nil)
	s.direct = err == nil
	return s, err
}

// Parameters are text, except the time and the payload. Results are binary.
var (
	parameterFormats = []int16{3: pgx.BinaryFormatCode, 7: pgx.BinaryFormatCode, 8: pgx.TextFormatCode}
	resultFormats    = []int16{pgx.BinaryFormatCode}
)

// parameters returns those of the query. The transaction changes nothing if it begins at startBy or later.
func (p *postgres) parameters(m *message, server string, startBy serverTime) [][]byte {
	values := [][]byte{[]byte(p.consumer), []byte(m.identity), []byte(server), binary.BigEndian.AppendUint64(nil, uint64(startBy))}
	if p.recordOnly {
		return values
	}
	return append(values, []byte(m.topic), []byte(m.key), []byte(m.typ), m.payload, []byte(m.headers))
}

// queue adds a transaction to a pipeline. Its own Sync commits it, and keeps its failure from the next one.
func (s *session) queue(to *pgconn.Pipeline, parameters [][]byte) {
	formats := parameterFormats[:len(parameters)]
	if s.direct {
		to.SendQueryPrepared(statementName, parameters, formats, resultFormats)
	} else {
		to.SendQueryParams(s.query, parameters, nil, formats, resultFormats)
	}
	to.SendPipelineSync()
}

var errOddAnswer = errors.New("unexpected answer of the server")

// read returns the answer to the next transaction. The row arrives before the commit, which can still fail.
func (s *session) read(from *pgconn.Pipeline) (a answer) {
	for {
		result, err := from.GetResults()
		switch result := result.(type) {
		case *pgconn.PipelineSync:
			return a
		case *pgconn.ResultReader:
			a = s.answerOf(result.Read())
		default:
			a.err = cmp.Or(a.err, err, errOddAnswer)
			if _, refused := errors.AsType[*pgconn.PgError](err); !refused || s.pg.IsClosed() {
				return a
			}
		}
	}
}

func (s *session) answerOf(result *pgconn.Result) answer {
	if result.Err != nil {
		return answer{err: result.Err}
	}
	if len(result.Rows) != 1 || len(result.Rows[0]) != 3 || len(result.Rows[0][1]) != 1 || len(result.Rows[0][2]) != 8 {
		return answer{err: errOddAnswer}
	}
	row := result.Rows[0]
	s.clock, s.heard = serverTime(binary.BigEndian.Uint64(row[2])), time.Now()
	return answer{reached: string(row[0]), late: row[1][0] == 0}
}

// clockAt returns a time that the server's clock will have passed at t. The two clocks need not agree.
func (s *session) clockAt(t time.Time) serverTime {
	return s.clock + serverTime(t.Sub(s.heard).Microseconds())
}

func (p *postgres) apply(ctx context.Context, db *sql.DB, conn *sql.Conn, m *message, server string) (reached string, err error) {
	applyAlone := func(s *session) error {
		began, pipeline := time.Now(), s.pg.StartPipeline(ctx)
		defer pipeline.Close() //nolint:errcheck // it repeats the answer's error
		s.queue(pipeline, p.parameters(m, server, never))
		if err := pipeline.Flush(); err != nil {
			return err
		}
		a := s.read(pipeline)
		if a.err == nil && s.direct {
			p.roundTrip.Note(time.Since(began))
		}
		reached = a.reached
		return a.err
	}
	if err = p.withSession(ctx, conn, applyAlone); p.naming.Note(err) {
		err = p.withSession(ctx, conn, applyAlone)
	}
	if isStale(err) {
		discard(conn)
		reconnect.CloseIdle(db)
	}
	return reached, err
}

// isStale reports an error after which the connections may lead to a former primary, or belong to a
// former login. The relay's circuit breaker limits how often they are replaced.
func isStale(err error) bool {
	return sqlcode.Postgres(err) == sqlcode.ReadOnly || reconnect.MayHelp(err)
}

// discard keeps a connection from going back to the pool.
func discard(conn *sql.Conn) { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }
