package report

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
)

func hashOf(s string) (h tlog.Hash, err error) {
	b, err := hex.DecodeString(s)
	if err == nil && len(b) != tlog.HashSize {
		err = errors.New("not a hash")
	}
	copy(h[:], b)
	return h, err
}

// ReadHashes implements tlog.HashReader.
func (t *tree) ReadHashes(at []int64) ([]tlog.Hash, error) {
	out := make([]tlog.Hash, len(at))
	for i, x := range at {
		if h, ok := t.peaks[x]; ok {
			out[i] = h
		} else if x < t.base {
			return nil, fmt.Errorf("report: hash %d is in an archive", x)
		} else if _, err := t.file.ReadAt(out[i][:], (x-t.base)*tlog.HashSize); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// prove encodes an action's records with their inclusion proofs. Each entry consists of the base64 record, a
// comma, the base64 Merkle path and a space.
func (s *scan) prove(a *action) (string, error) {
	var b []byte
	for i, r := range a.records {
		t := s.trees[r.Shard]
		path, err := tlog.ProveRecord(int64(t.Size), int64(r.Seq-1), t)
		if err != nil {
			return "", err
		}
		var flat []byte
		for _, h := range path {
			flat = append(flat, h[:]...)
		}
		b = append(base64.StdEncoding.AppendEncode(b, a.bodies[i]), ',')
		b = append(base64.StdEncoding.AppendEncode(b, flat), ' ')
	}
	return string(b), nil
}

// proved decodes a row's records and verifies that each is in the signed log.
func proved(proofs string, cp *proof.Checkpoint) (*action, error) {
	a := &action{}
	for item := range strings.FieldsSeq(proofs) {
		b64, path64, _ := strings.Cut(item, ",")
		body, err1 := base64.StdEncoding.DecodeString(b64)
		flat, err2 := base64.StdEncoding.DecodeString(path64)
		if err := errors.Join(err1, err2); err != nil {
			return nil, err
		}
		r, err := ledger.DecodeRecord(body)
		if err != nil {
			return nil, err
		}
		var path tlog.RecordProof
		for ; len(flat) >= tlog.HashSize; flat = flat[tlog.HashSize:] {
			path = append(path, tlog.Hash(flat[:tlog.HashSize]))
		}
		head, ok := cp.Head(r.Shard)
		if !ok || r.Seq == 0 || r.Seq > head.Size || tlog.CheckRecord(path, int64(head.Size), head.Root, int64(r.Seq-1), proof.Leaf(body)) != nil {
			return nil, fmt.Errorf("record %d/%d is not in the signed log", r.Shard, r.Seq)
		}
		if len(a.records) > 0 && r.Task != a.id {
			return nil, fmt.Errorf("record %d/%d belongs to another task", r.Shard, r.Seq)
		}
		a.id, a.records = r.Task, append(a.records, r)
	}
	return a, nil
}
