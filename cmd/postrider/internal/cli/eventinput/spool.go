package eventinput

import (
	"bytes"
	"io"
	"os"
)

// spoolMemory is how much a spool gathers before it writes to its file.
const spoolMemory = 4 << 20

// spool keeps lines in a temporary file that only the user can read. What the file does not take stays
// in memory, so that the command also works on a full disk, and in a read-only container.
type spool struct {
	file    *os.File
	written int64
	rest    []byte // follows the file's content
	refused bool
}

func (s *spool) addLine(line []byte) {
	s.rest = append(append(s.rest, line...), '\n')
	if len(s.rest) < spoolMemory || s.refused {
		return
	}
	if s.flush() != nil {
		s.refused = true
	}
}

func (s *spool) flush() error {
	if s.file == nil {
		file, err := os.CreateTemp("", "postrider-write-")
		if err != nil {
			return err
		}
		s.file = file
		_ = os.Remove(file.Name()) // so that a kill leaves no payloads behind; Windows refuses
	}
	if _, err := s.file.Write(s.rest); err != nil {
		return err
	}
	s.written += int64(len(s.rest))
	s.rest = s.rest[:0]
	return nil
}

// reader returns all lines from the start.
func (s *spool) reader() io.Reader {
	if s.file == nil {
		return bytes.NewReader(s.rest)
	}
	return io.MultiReader(io.NewSectionReader(s.file, 0, s.written), bytes.NewReader(s.rest))
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close()
		_ = os.Remove(s.file.Name())
	}
}
