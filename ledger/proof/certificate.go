package proof

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/internal/wire"
)

// Certificate is an agent certification, as stated in an audit record.
type Certificate struct {
	Agent     string
	Tier      string
	Model     string
	Passed    []string
	Evidence  [32]byte // SHA-256 of the report
	EndMillis int64
	Version   string // empty if the certificate is not bound to a version
	Evals     []Eval
}

// Eval is a certified score on an eval set.
type Eval struct {
	Capability string `json:"capability"`
	Set        string `json:"eval_set"`
	Correct    int    `json:"correct"`
	Cases      int    `json:"cases"`
}

// CertificateOf extracts the certificate from a record. It returns false for other kinds of record.
func CertificateOf(r *ledger.Record) (c Certificate, ok bool) {
	if r.Verb != ledger.VerbCertify {
		return c, false
	}
	passed, evals, _ := strings.Cut(r.Evidence, "\n")
	detail, ok := wire.ParseCertificateDetail(r.Detail)
	c = Certificate{Agent: r.Agent, Tier: detail.Tier, Passed: strings.Fields(passed), Evidence: r.ResultDigest, EndMillis: detail.EndMillis, Version: detail.Version}
	if !ok {
		return c, false
	}
	for line := range strings.Lines(evals) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 3)
		if len(fields) != 3 {
			return c, false
		}
		e := Eval{Set: fields[0], Capability: fields[2]}
		if _, err := fmt.Sscanf(fields[1], "%d/%d", &e.Correct, &e.Cases); err != nil {
			return c, false
		}
		c.Evals = append(c.Evals, e)
	}
	c.Model = detail.Model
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
