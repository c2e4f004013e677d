package execagent

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/taskkey"
	"github.com/quorate/quorate/node/internal/taskkey/mask"
)

const (
	// minSecretBytes is below the length of every real token. A shorter one is a placeholder for a cluster without
	// authentication, and may be an ordinary word.
	minSecretBytes = 32
	// shownSecretBytes of a secret stay readable, so that output which ends with them by chance is not held back.
	shownSecretBytes = 4
	// minCutSecretBytes is the shortest start of a secret that is masked if the output ends with it.
	minCutSecretBytes = 16
)

// secretVariables are the environment variables that hold a token or a task API key.
var secretVariables = []string{"QUORATE_TOKEN", "QUORATE_TASK_KEY"}

// secrets masks the tokens that one run of a command can know. Viewers can read whatever is stored with a task.
type secrets struct {
	client    *client.Client // its token may be replaced during the run; may be nil
	inherited [][]byte       // the forms of the tokens in the command's environment

	mu     sync.Mutex // guards the fields below
	tokens []string
	forms  [][]byte // of all tokens; only appended to
}

func newSecrets(c *client.Client, environ []string) *secrets {
	s := &secrets{client: c}
	for _, variable := range environ {
		if name, value, _ := strings.Cut(variable, "="); slices.Contains(secretVariables, name) {
			s.inherited = s.add(strings.TrimSpace(value))
		}
	}
	s.addCurrent()
	return s
}

// add records the token of a task API key, and returns the forms of all tokens.
func (s *secrets) add(key string) [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if token := taskkey.Parse(key).Token; !slices.Contains(s.tokens, token) {
		s.tokens = append(s.tokens, token)
		s.forms = append(s.forms, formsOf(token)...)
	}
	return s.forms
}

// addCurrent is add for the client's token, which the command may have just read from the token file.
func (s *secrets) addCurrent() [][]byte {
	if s.client == nil {
		return s.add("")
	}
	return s.add(s.client.TaskKey(api.Lease{}))
}

// formsOf returns the ways in which the secret part of a token appears in output. That part is the signature of a JWT, or
// the letters and digits after the prefix of the cluster's own token. Neither needs an escape in a URL or in JSON.
func formsOf(token string) [][]byte {
	secret := strings.TrimPrefix(token[strings.LastIndexByte(token, '.')+1:], "qrt_")
	if len(secret) < minSecretBytes {
		return nil
	}
	utf16 := strings.Join(strings.Split(secret, ""), "\x00") // in either byte order
	forms := [][]byte{[]byte(secret), []byte(utf16)}
	if escaped := strings.NewReplacer("-", "%2D", "_", "%5F").Replace(secret); escaped != secret { // some encoders do
		forms = append(forms, []byte(escaped))
	}
	for offset := range 3 { // curl -v prints a URL's password in Base64, which encodes groups of three bytes
		rest := secret[offset:]
		forms = append(forms, base64.StdEncoding.AppendEncode(nil, []byte(rest[:len(rest)/3*3])))
	}
	return forms
}

// overwrite masks b in place. It returns the length of the end of b that may be the start of a secret.
func (s *secrets) overwrite(b []byte) (partial int) {
	for _, form := range s.addCurrent() {
		partial = max(partial, mask.Overwrite(b, form, shownSecretBytes))
	}
	return partial
}

// mask returns a masked copy of a complete text.
func (s *secrets) mask(text []byte) []byte {
	masked := bytes.Clone(text)
	s.overwrite(masked)
	return masked
}

// maskStep returns the value to save for a step's output.
func (s *secrets) maskStep(value json.RawMessage) json.RawMessage {
	output := decodeOutput(bytes.Clone(value))
	if masked := s.mask(output); !bytes.Equal(masked, output) {
		return encodeOutput(masked)
	}
	return value
}

// unmaskStep reverses maskStep for the tokens in the command's environment, so that a replay prints what the step
// printed. The client's token may be an administrator's, which the command must not learn.
func (s *secrets) unmaskStep(value json.RawMessage) json.RawMessage {
	saved := decodeOutput(bytes.Clone(value))
	output := saved
	for _, form := range s.inherited {
		masked := bytes.Clone(form)
		mask.Fill(masked[shownSecretBytes:])
		output = bytes.ReplaceAll(output, masked, form)
	}
	if bytes.Equal(output, saved) {
		return value
	}
	return encodeOutput(output)
}

// maskOutput masks both streams of a command. Call finish after the command has exited.
func (s *secrets) maskOutput(cmd *exec.Cmd) (finish func()) {
	stdout := &maskingWriter{secrets: s, next: cmd.Stdout}
	stderr := &maskingWriter{secrets: s, next: cmd.Stderr}
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	return func() {
		stdout.finish()
		stderr.finish()
	}
}

// maskingWriter masks the secrets in one stream, before any limit can cut one in two.
type maskingWriter struct {
	secrets *secrets
	next    io.Writer // never fails
	partial []byte    // may be the start of a secret; its first shownSecretBytes are already written
}

// Write implements io.Writer.
func (w *maskingWriter) Write(p []byte) (int, error) {
	written := min(len(w.partial), shownSecretBytes)
	b := append(w.partial, p...)
	partial := w.secrets.overwrite(b)
	w.pass(b[written : len(b)-max(partial-shownSecretBytes, 0)])
	w.partial = append(b[:0], b[len(b)-partial:]...)
	return len(p), nil
}

// finish writes the bytes that were held back. Call it once, after the last Write.
func (w *maskingWriter) finish() {
	held := w.partial[min(len(w.partial), shownSecretBytes):]
	if len(w.partial) >= minCutSecretBytes { // the command may have been killed before the last few bytes
		mask.Fill(held)
	}
	w.pass(held)
}

func (w *maskingWriter) pass(b []byte) {
	if len(b) > 0 {
		_, _ = w.next.Write(b) // it never fails
	}
}
