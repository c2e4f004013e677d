package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// withoutDashes removes the leading "--" that kong leaves in passthrough arguments.
func withoutDashes(args []string) []string {
	if len(args) > 0 && args[0] == "--" {
		return args[1:]
	}
	return args
}

// checkExecutable returns an error if the command cannot be executed. An agent with such a command would fail
// every task.
func checkExecutable(command []string) error {
	if len(command) == 0 {
		return nil // reported by later validation
	}
	name := command[0]
	path, err := exec.LookPath(name)
	switch {
	case err == nil:
		return checkInterpreter(path)
	case strings.ContainsAny(name, " \t"):
		return fmt.Errorf("command %q not found: pass its arguments as separate words, or use sh -c", name)
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("command %q not found in PATH", name)
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("command %q not found", name)
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("command %q is not executable by this user", name)
	}
	return fmt.Errorf("cannot run command %q: %w", name, errors.Unwrap(err))
}

// maxShebangBytes is the number of bytes of a shebang line that Linux reads.
const maxShebangBytes = 256

// checkInterpreter returns an error if a script's interpreter is missing. The kernel would misleadingly
// report that the script itself does not exist.
func checkInterpreter(script string) error {
	f, err := os.Open(script)
	if err != nil {
		return nil // a program can be executable but unreadable
	}
	defer f.Close()
	head := make([]byte, maxShebangBytes)
	n, _ := io.ReadFull(f, head) // a short read is fine
	line, isScript := bytes.CutPrefix(head[:n], []byte("#!"))
	if !isScript {
		return nil
	}
	line, _, _ = bytes.Cut(line, []byte("\n"))
	if bytes.HasSuffix(line, []byte("\r")) {
		return fmt.Errorf("%q has CR LF line endings, which break its #! line: save it with LF endings", script)
	}
	words := strings.Fields(string(line))
	if len(words) > 1 && filepath.Base(words[0]) == "env" && !strings.HasPrefix(words[1], "-") && !strings.Contains(words[1], "=") {
		words = words[1:]
	}
	if len(words) == 0 {
		return nil
	}
	if _, err := exec.LookPath(words[0]); errors.Is(err, os.ErrNotExist) || errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("%q needs the interpreter %q, which was not found", script, words[0])
	}
	return nil
}
