package proxy

import (
	"io"

	"github.com/quorate/quorate/node/internal/taskkey/mask"
)

// minRedactBytes is the minimum length of a secret to redact. Redacting shorter ones would corrupt unrelated
// text.
const minRedactBytes = 4

// Server-sent events end in line breaks, and no secret starts with one, so redaction never delays
// an event.

// redactor redacts a secret from a streamed response. Otherwise an origin that echoes request headers
// would leak it.
type redactor struct {
	secret []byte
	held   []byte // trailing bytes that may be the start of the secret
}

// redact overwrites the secret in b with asterisks and returns the number of bytes that are safe to send. If
// b ends with the first bytes of the secret, it holds those bytes back.
func (v *redactor) redact(b []byte) int {
	if len(v.secret) < minRedactBytes {
		return len(b)
	}
	partial := mask.Overwrite(b, v.secret, 0)
	v.held = append(v.held[:0], b[len(b)-partial:]...)
	return len(b) - partial
}

// read calls the function next to fill p, then redacts the secret. If all the bytes received so far must be
// held back, it reads again.
func (v *redactor) read(p []byte, next func([]byte) (int, error)) (int, error) {
	for {
		had := copy(p, v.held)
		if had == len(p) { // p is too small for the held bytes
			v.held = v.held[had:]
			return had, nil
		}
		n, err := next(p[had:])
		v.held = v.held[:0]
		if err != nil {
			b := p[:had+n]
			out := v.redact(b)
			if v.held = v.held[:0]; err == io.EOF { // the held-back bytes are not the secret; in a cut body they may be most of it
				out = len(b)
			}
			return out, err
		}
		if n == 0 && had > 0 {
			v.held = append(v.held, p[:had]...)
			return 0, nil
		}
		if out := v.redact(p[:had+n]); out > 0 || n == 0 {
			return out, nil
		}
	}
}
