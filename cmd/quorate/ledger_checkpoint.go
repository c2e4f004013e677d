package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// openCheckpoint reads a checkpoint and verifies its signatures; see [proof.Open].
func openCheckpoint(path string, keys []string, need int) (cp proof.Signed, err error) {
	signed, err := readLimited(path, proof.MaxCheckpointBytes)
	if err != nil {
		return cp, err
	}
	if cp, err = proof.Open(signed, keys, need); err != nil {
		return cp, verificationError(err)
	}
	return cp, nil
}

// verifyRecords verifies an export or an archive. An export that reaches beyond --checkpoint must extend it, and
// match its own checkpoint. One signature suffices for the older one, because its signers may have left since.
func (c *ledgerVerifyCmd) verifyRecords(in *bufio.Reader, keys []string, archive bool) (rep proof.Report, cp proof.Signed, err error) {
	path := cmp.Or(c.Checkpoint, c.File+".checkpoint")
	if held, err := openCheckpoint(c.Checkpoint, keys, 1); err == nil && reachesBeyond(in, &held.Checkpoint) {
		path, c.older = c.File+".checkpoint", &held.Checkpoint
	}
	switch cp, err = openCheckpoint(path, keys, c.Signatures); {
	case err != nil:
		return rep, cp, err
	case archive:
		rep, err = proof.VerifyArchive(in, &cp.Checkpoint)
	case c.older != nil:
		if rep, err = proof.VerifyExtension(in, &cp.Checkpoint, c.older, c.Fleet); err != nil {
			err = c.withFirstDifference(err, &cp.Checkpoint)
		}
	default:
		rep, err = proof.VerifyFleet(in, &cp.Checkpoint, c.Fleet)
	}
	if err != nil {
		err = verificationError(err)
	}
	return rep, cp, err
}

// reachesBeyond reports whether an export's header lists records that a checkpoint does not sign.
func reachesBeyond(export *bufio.Reader, cp *proof.Checkpoint) bool {
	start, _ := export.Peek(export.Size())
	line, _, _ := bytes.Cut(start, []byte("\n"))
	var h proof.Header
	return json.Unmarshal(line, &h) == nil && slices.ContainsFunc(h.Shards, func(s proof.Section) bool {
		head, _ := cp.Head(s.Shard)
		return s.Size > head.Size
	})
}

// withFirstDifference adds the first changed record to a failure, if the older checkpoint is beside its export.
func (c *ledgerVerifyCmd) withFirstDifference(failure error, cp *proof.Checkpoint) error {
	paths := [2]string{strings.TrimSuffix(c.Checkpoint, ".checkpoint"), c.File}
	var exports [2]io.Reader
	for i, path := range paths {
		r, done, err := openExport(path)
		if err != nil {
			return failure
		}
		defer done()
		exports[i] = r
	}
	if shard, seq := proof.FirstDifference(exports[0], exports[1], c.older, cp, c.Fleet); seq > 0 {
		return fmt.Errorf("%w; the first record that differs from %s is %d/%d", failure, paths[0], shard, seq)
	}
	return failure
}

// compareCheckpoint checks that the cluster's log extends --checkpoint. Unlike an export, the nodes have the
// hashes of archived records.
func (c *ledgerVerifyCmd) compareCheckpoint(ctx context.Context, cl *client.Client) (*proof.Checkpoint, error) {
	text, err := cl.AuditText(ctx, "keys")
	if c.Keys != "" {
		text, err = readLimited(c.Keys, maxKeysBytes)
	}
	if err != nil {
		return nil, err
	}
	keys, _ := proof.ReadKeys(string(text))
	older, err := openCheckpoint(c.Checkpoint, keys, max(c.Signatures, 1))
	if err != nil {
		return nil, err
	}
	for _, old := range older.Shards {
		b, err := cl.AuditText(ctx, fmt.Sprintf("proof?shard=%d&from_size=%d", old.Shard, old.Size))
		if err != nil && problem(err).Code != "no_proof" { // a shorter log has that code
			return nil, err
		}
		var p proof.ConsistencyProof
		if json.Unmarshal(b, &p) != nil || p.FromRoot != hex.EncodeToString(old.Root[:]) {
			return nil, api.Errorf(422, 7, "not_verified", api.RetryNo, "cannot prove that shard %d starts with the %d records that %s signs: %v", old.Shard, old.Size, c.Checkpoint,
				cmp.Or(err, errors.New("the roots differ"))).WithHint("keep the checkpoint as evidence; `quorate ledger log --verb cluster_restored` shows whether a restore lost records")
		}
	}
	return &older.Checkpoint, nil
}

func (c *ledgerVerifyCmd) printExtension(con console) {
	if c.older != nil {
		say(con.out, "the log extends the checkpoint of %s: none of its records was changed or removed\n", utcTime(time.UnixMilli(c.older.TimeMillis)))
	}
}
