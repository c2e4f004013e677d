package proof

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
)

// Certificate is an agent certification, as stated in an audit record.
type Certificate struct {
	Agent     string
	Tier      string
	Model     string
	Passed    []string
	Evidence  [32]byte // SHA-256 of the report
	EndMillis int64
}

// CertificateOf extracts the certificate from a record. It returns false for other kinds of record.
func CertificateOf(r *ledger.Record) (c Certificate, ok bool) {
	if r.Verb != ledger.VerbCertify {
		return c, false
	}
	c = Certificate{Agent: r.Agent, Passed: strings.Fields(r.Evidence), Evidence: r.ResultDigest}
	if n, _ := fmt.Sscanf(r.Detail, "%s until %d", &c.Tier, &c.EndMillis); n != 2 {
		return c, false
	}
	_, c.Model, _ = strings.Cut(r.Detail, " with model ")
	return c, true
}

// ErrForeign means that no known key signed a checkpoint.
var ErrForeign = errors.New("no known key signed it")

// Claimed returns the cluster ID in a record proof and reports whether the record is a certificate.
// It does not verify the proof.
func Claimed(b []byte) (cluster string, certificate bool) {
	var p RecordProof
	if json.Unmarshal(b, &p) != nil {
		return "", false
	}
	text, _, _ := strings.Cut(p.Checkpoint, "\n\n")
	if c, err := ParseCheckpoint(text + "\n"); err == nil {
		cluster = fmt.Sprintf("%x", c.Cluster)
	}
	return cluster, bytes.Contains(p.Record, []byte(`"verb":"`+ledger.VerbCertify+`"`))
}
