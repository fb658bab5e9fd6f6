//go:build !linux

package sqlbench

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

var errNoProc = errors.New("it is read from /proc, on Linux only")

// ProcessCPU returns the CPU time of a process and of its children, on Linux only.
func ProcessCPU(int) (time.Duration, error) { return 0, errNoProc }

func postgresProcess(context.Context, *sql.Conn) (int, error) { return 0, errNoProc }

func mysqlProcess(context.Context, *sql.Conn) (int, error) { return 0, errNoProc }
