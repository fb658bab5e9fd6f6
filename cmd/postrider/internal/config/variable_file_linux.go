package config

import (
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/postrider/postrider/internal/text/input"
)

// variableFiles keeps each file open for the life of the process, by its content.
var variableFiles sync.Map

func fileOfVariable(name string) (path string, _ error) {
	content, err := input.ReadFile(input.FromVariable + name)
	if err != nil {
		return "", err
	}
	file, ok := variableFiles.Load(string(content))
	if !ok {
		descriptor, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
		if err != nil {
			return "", fmt.Errorf("a file for the variable %s: %w", name, err)
		}
		created := os.NewFile(uintptr(descriptor), name)
		if _, err := created.Write(content); err != nil {
			return "", err
		}
		file, _ = variableFiles.LoadOrStore(string(content), created)
	}
	return fmt.Sprint("/proc/self/fd/", file.(*os.File).Fd()), nil
}
