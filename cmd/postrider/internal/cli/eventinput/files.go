package eventinput

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/postrider/postrider/outbox"
)

// maxRecordedLine has room for the payloads of a library whose limit was raised.
const maxRecordedLine = 256 << 20

// Each visits the events of a file, or of all *.jsonl files in and below a folder. Ids may repeat.
func (l Lines) Each(path string, visit func(outbox.Event)) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return l.eachOfFile(path, visit)
	}
	return fs.WalkDir(os.DirFS(path), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || filepath.Ext(name) != ".jsonl" {
			return err
		}
		return l.eachOfFile(filepath.Join(path, name), visit)
	})
}

func (l Lines) eachOfFile(name string, visit func(outbox.Event)) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // it is only read
	scanner := newScanner(file)
	scanner.Buffer(nil, maxRecordedLine)
	number := 1
	for ; scanner.Scan(); number++ {
		line := bytes.TrimPrefix(scanner.Bytes(), []byte(byteOrderMark))
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		event, err := l.parse(line)
		if err != nil {
			return fmt.Errorf("%s, line %d: %w", name, number, err)
		}
		visit(event)
	}
	if err := scanner.Err(); err != nil {
		return fmt.Errorf("%s, line %d: %w", name, number, err)
	}
	return nil
}
