package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
)

// readText reads a file, or standard input for "-", and decodes it according to its byte-order
// mark.
func readText(in io.Reader, name string) ([]byte, error) {
	if name != "-" {
		return textfile.ReadFile(name)
	}
	b, err := textfile.ReadAll(in)
	if err != nil {
		return nil, fmt.Errorf("standard input %w", err)
	}
	return b, nil
}

// readInput returns a flag's JSON value, given inline, as @FILE, or as "-" for standard input.
func readInput(flag, s string, in io.Reader) (json.RawMessage, error) {
	b, from := []byte(s), ""
	var err error
	switch {
	case s == "":
		return nil, nil
	case s == "-":
		b, err = readText(in, s)
	case strings.HasPrefix(s, "@"):
		from = s[1:] + " "
		b, err = readText(in, s[1:])
	}
	if err != nil {
		return nil, err
	}
	if f := text.JSON(b); f != nil {
		return nil, fmt.Errorf("%s is not JSON: %s%w%s", flag, from, textfile.Locate(b, f, 1, 1), quotingHint(flag, s))
	}
	return bytes.TrimSpace(b), nil
}

// isPlainText reports whether an argument is neither a source of JSON nor meant to be JSON itself.
func isPlainText(arg string) bool {
	return arg != "-" && strings.IndexAny(strings.TrimSpace(arg), `@{["`) != 0 && !json.Valid([]byte(arg))
}

// quotingHint shows how to pass plain text to a flag that accepts a JSON string. Otherwise it returns "".
func quotingHint(flag, arg string) string {
	acceptsString := flag == "--input" || flag == "--result"
	if !acceptsString || !isPlainText(arg) {
		return ""
	}
	quoted, _ := json.Marshal(arg) // every string can be encoded
	return "; for text, use " + commandLine([]string{string(quoted)})
}

// readPrefix reads at most limit bytes of a file.
func readPrefix(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}

// maxSecret limits the size of a secret or token. It is larger than any secret that a node accepts.
const maxSecret = 16 << 10

// readHidden reads standard input. On a terminal it prompts, and does not echo the input.
func readHidden(con console, prompt string) ([]byte, error) {
	if !isTerminal(con.in) {
		return io.ReadAll(io.LimitReader(con.in, maxSecret))
	}
	say(con.err, "%s (input is hidden): ", prompt)
	defer say(con.err, "\n")
	return term.ReadPassword(int(con.in.(*os.File).Fd()))
}

// readSecret reads a non-empty secret from standard input.
func readSecret(con console) (string, error) {
	b, err := readHidden(con, "Secret")
	s := strings.TrimSpace(strings.TrimPrefix(string(b), "\ufeff"))
	if err == nil && s == "" {
		err = usageError{errors.New("no secret on standard input; redirect it from a file with < FILE")}
	}
	return s, err
}

// secretFlag reads a secret from standard input if the flag is set. The flag's only valid value is "@-".
func secretFlag(con console, noun, flag, value string) (string, error) {
	switch value {
	case "":
		return "", nil
	case api.SecretMark:
		return readSecret(con)
	}
	return "", usageError{fmt.Errorf("%s must be %s; pass the %s on standard input, because other users can read command lines", flag, api.SecretMark, noun)}
}

// ask prints a yes/no question and returns the answer in lower case.
func ask(con console, question string) string {
	say(con.err, "%s (yes/no) ", display.Lines(question))
	answer, _ := bufio.NewReader(io.LimitReader(con.in, 64)).ReadString('\n') // an unreadable answer means no
	return strings.TrimSpace(strings.ToLower(answer))
}

// capability parses an ACTION:TARGET filter. An empty filter matches everything.
func capability(can string) (action, target string, err error) {
	if can == "" {
		return "", "", nil
	}
	if action, target, err = api.SplitCapability(can); err != nil {
		return "", "", usageError{err}
	}
	return action, target, nil
}
