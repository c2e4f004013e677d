package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

// exportWhole writes a full export, its signed checkpoint and the public keys.
func (c *ledgerExportCmd) exportWhole(ctx context.Context, con console, cl *client.Client) error {
	in, signed, keys, err := wholeExport(ctx, cl)
	if err != nil {
		return err
	}
	defer in.Close()
	f, err := os.OpenFile(c.Out, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return fileError(err)
	}
	export := bufio.NewReader(in)
	first, _ := export.ReadBytes('\n') // a read error occurs again below
	var header proof.Header
	verify := c.Out
	if json.Unmarshal(first, &header) == nil && header.Fleet != "" {
		verify += " --fleet " + header.Fleet
	}
	n, err := io.Copy(f, io.MultiReader(bytes.NewReader(first), export))
	if err = errors.Join(err, f.Close()); err != nil {
		return api.Errorf(502, 7, "export_cut_off", api.RetryLater, "after %d bytes: %v", n, err).WithHint("remove %s and export again", c.Out)
	}
	for suffix, b := range map[string][]byte{".checkpoint": signed, ".keys": keys} {
		if err := os.WriteFile(c.Out+suffix, b, 0o644); err != nil {
			return fileError(err)
		}
	}
	if err := savePacks(ctx, cl, c.Out); err != nil {
		return err
	}
	say(con.err, "wrote %d bytes to %s, plus %s.checkpoint and %s.keys; check it with `quorate ledger verify %s`\n", n, c.Out, c.Out, c.Out, verify)
	return nil
}

// wholeExport creates a checkpoint and opens an export of all records that it covers. The caller
// must close in.
func wholeExport(ctx context.Context, cl *client.Client) (in io.ReadCloser, signed, keys []byte, err error) {
	if signed, err = cl.AuditText(ctx, "checkpoint"); err != nil {
		return nil, nil, nil, err
	}
	if keys, err = cl.AuditText(ctx, "keys"); err != nil {
		return nil, nil, nil, err
	}
	text, _, _ := strings.Cut(string(signed), "\n\n")
	cp, err := proof.ParseCheckpoint(text + "\n")
	if err != nil {
		return nil, nil, nil, api.Errorf(502, 7, "bad_checkpoint", api.RetryNo, "%v", err)
	}
	var sizes []string
	for _, h := range cp.Shards {
		sizes = append(sizes, fmt.Sprintf("%d:%d", h.Shard, h.Size))
	}
	in, err = cl.AuditExport(ctx, strings.Join(sizes, ","))
	return in, signed, keys, err
}

func fileError(err error) error {
	return api.Errorf(500, 2, "file", api.RetryNo, "%v", err)
}

// readLimited reads a non-empty text file of at most limit bytes.
func readLimited(path string, limit int64) ([]byte, error) {
	b, err := readPrefix(path, limit+1)
	if err == nil && int64(len(b)) > limit {
		err = fmt.Errorf("%s exceeds %d bytes", path, limit)
	}
	if err == nil {
		b, err = textfile.Read(b)
	}
	if b = bytes.TrimSpace(b); err == nil && len(b) == 0 {
		err = fmt.Errorf("%s is empty", path)
	}
	if err != nil {
		return nil, fileError(err)
	}
	return append(b, '\n'), nil // restore the final newline, which editors and email can alter
}

const maxKeysBytes = 1 << 20 // 4096 keys of 256 bytes

// offline verifies a file without contacting the cluster.
func (c *ledgerVerifyCmd) offline(con console) error {
	if start, _ := readPrefix(c.File, int64(len(filteredStart))); string(start) == filteredStart {
		return api.Errorf(422, 7, "not_verified", api.RetryNo, "%s was exported with a filter, so it lacks the hashes that verification needs", c.File).
			WithHint("export the whole log with `quorate ledger export --out FILE`, or prove one record with `quorate ledger prove`")
	}
	path := cmp.Or(c.Keys, c.File+".keys")
	text, err := readLimited(path, maxKeysBytes)
	if err != nil && c.Keys == "" { // without trusted keys, a checkpoint's signatures prove nothing
		return api.Errorf(422, 7, "keys_missing", api.RetryNo, "cannot read %s; trusted keys are required to verify the checkpoint", path).
			WithHint("get the keys from a source you trust (on a node: quorate ledger keys > %s), or pass --keys FILE", path)
	}
	if err != nil {
		return err
	}
	keys, _ := proof.ReadKeys(string(text))
	f, done, err := openExport(c.File)
	if err != nil {
		return err
	}
	defer done()
	in := bufio.NewReaderSize(textfile.NewReader(f), 1<<20) // some shells redirect output as UTF-16
	if start, _ := in.Peek(node.ComplianceReportStart); c.isReport(start) {
		return c.offlinePage(con, in, keys)
	}
	start, _ := in.Peek(max(len(proofStart), len(archiveStart)))
	archive := bytes.HasPrefix(start, []byte(archiveStart))
	if bytes.HasPrefix(start, []byte(proofStart)) {
		return c.offlineProof(con, in, keys)
	}
	rep, cp, err := c.verifyRecords(in, keys, archive)
	if err != nil {
		return err
	}
	if rep.CRLF {
		say(con.err, "the file's line endings were converted to CR LF; it is otherwise unchanged\n")
	}
	if rep.Withheld > 0 {
		say(con.err, "%d records outside fleet %s are withheld; only their hashes were verified\n", rep.Withheld, c.Fleet)
	}
	if c.JSON {
		return printJSON(con.out, map[string]any{"ok": true, "cluster_id": rep.Cluster, "records": rep.Records, "withheld": rep.Withheld, "shards": rep.Shards, "signed_by": cp.By, "extends_checkpoint": c.older != nil})
	}
	if archive {
		return say(con.out, "records %d to %d of shard %d of cluster %s verify, byte for byte; checkpoint signed by %s\n",
			rep.Shards[0].First, rep.Shards[0].Size, rep.Shards[0].Shard, rep.Cluster, strings.Join(cp.By, ", "))
	}
	c.printExtension(con)
	return say(con.out, "%d records in %d shards of cluster %s verify, byte for byte; checkpoint signed by %s\n", rep.Records, len(rep.Shards), rep.Cluster, strings.Join(cp.By, ", "))
}

// zstdMagic is the header of a zstd file, such as an audit archive.
var zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}

// openExport opens an export or archive, and decompresses it if necessary. The caller must call done.
func openExport(path string) (r io.Reader, done func(), err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, fileError(err)
	}
	in := bufio.NewReaderSize(f, 1<<20)
	if b, _ := in.Peek(len(zstdMagic)); !bytes.Equal(b, zstdMagic) {
		return in, func() { f.Close() }, nil
	}
	z, err := zstd.NewReader(in, zstd.WithDecoderMaxMemory(1<<30), zstd.WithDecoderMaxWindow(64<<20))
	if err != nil {
		return nil, nil, fileError(errors.Join(err, f.Close()))
	}
	return bufio.NewReaderSize(z, 1<<20), func() { z.Close(); f.Close() }, nil
}

const archiveStart = `{"format":"` + proof.ArchiveFormat + `"`
const filteredStart = `{"shard":`
const proofStart = `{"format":"` + proof.RecordFormat + `"`

func (c *ledgerVerifyCmd) offlineProof(con console, in io.Reader, keys []string) error {
	b, err := io.ReadAll(io.LimitReader(in, proof.MaxCheckpointBytes+proof.MaxFormat4LineBytes))
	if err != nil {
		return fileError(err)
	}
	var signed []byte
	if c.Checkpoint != "" {
		if signed, err = readLimited(c.Checkpoint, proof.MaxCheckpointBytes); err != nil {
			return err
		}
	}
	r, cp, err := proof.VerifyRecord(b, signed, keys, c.Signatures)
	if cluster, certificate := proof.Claimed(b); err != nil && certificate {
		return noCertificate(err, cluster)
	}
	if err != nil {
		return verificationError(err)
	}
	if x, ok := proof.CertificateOf(r); ok {
		return c.certificate(con, &x, &cp)
	}
	if c.JSON {
		return printJSON(con.out, map[string]any{"ok": true, "shard": r.Shard, "seq": r.Seq, "verb": r.Verb, "signed_by": cp.By})
	}
	return say(con.out, "record %d of shard %d (%s) is in the log; checkpoint signed by %s\n", r.Seq, r.Shard, r.Verb, strings.Join(cp.By, ", "))
}

// verificationError returns the error for a file that fails verification.
func verificationError(err error) error {
	code := "not_verified"
	if f, ok := errors.AsType[*proof.Fault](err); ok {
		code = "export_" + string(f.Kind)
	}
	return api.Errorf(422, 7, code, api.RetryNo, "%v", err).WithHint("check that the export, checkpoint and keys belong together; if they do, the file differs from what the cluster signed")
}

type ledgerProveCmd struct {
	apiFlags `embed:""`
	Record   string `arg:"" help:"Audit record ID (SHARD/SEQ), as shown by ledger log."`
}

// Run prints a record with its inclusion proof and signed checkpoint.
func (c *ledgerProveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	a, b, ok := strings.Cut(c.Record, "/")
	shard, err1 := strconv.ParseUint(a, 10, 32)
	seq, err2 := strconv.ParseUint(b, 10, 63)
	if !ok || err1 != nil || err2 != nil || seq == 0 {
		return usageError{fmt.Errorf("%q is not SHARD/SEQ, such as 1/42", c.Record)}
	}
	return printAuditText(ctx, con, cl, fmt.Sprintf("proof?shard=%d&seq=%d", shard, seq))
}

type ledgerCheckpointCmd struct {
	apiFlags `embed:""`
}

// Run creates and prints a signed audit checkpoint.
func (c *ledgerCheckpointCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return printAuditText(ctx, con, cl, "checkpoint")
}

type ledgerKeysCmd struct {
	apiFlags `embed:""`
}

// Run prints the public keys that verify checkpoints.
func (c *ledgerKeysCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return printAuditText(ctx, con, cl, "keys")
}

// printAuditText fetches an audit API resource and prints it unchanged.
func printAuditText(ctx context.Context, con console, cl *client.Client, path string) error {
	b, err := cl.AuditText(ctx, path)
	if err != nil {
		return err
	}
	_, err = con.out.Write(b)
	return err
}

type ledgerEraseCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" task:"" help:"Task ID, short ID or key."`
	Reason   string `required:"" help:"Reason to record in the audit log. It cannot be erased, so name no person."`
}

func (*ledgerEraseCmd) Help() string {
	return `If retention has already deleted the task or its descendants, the command finds them in the audit log, erases their reasons and messages, and cleans the files. It reports task_not_found if a deleted task had neither reasons nor descendants.

In the other cluster of a link, a cluster administrator passes the full ID of the topmost task, to erase the copies of that task, its descendants and its undo steps. The key of one copy erases it with its later retries, verifiers and rollback.

Fifteen seconds after its next state checkpoint, a node truncates its Raft logs past the erasure, replaces all log files and compacts the state tables that held the text. One such purge serves all erasures up to that time, and it resumes after a crash.

  - A follower that lags by more than two minutes, or is down, then catches up from a snapshot.
  - A full disk, or a backup or snapshot transfer that began before the erasure, delays the purge.
  - A damaged table cannot be compacted. The purge cleans the other files, stays pending and is retried hourly.
  - "quorate doctor" shows a pending purge as the check erasure, and warns after ten minutes.`
}

func (c *ledgerEraseCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	t, err := cl.Erase(ctx, c.ID, c.Reason)
	if err != nil && problem(err).Code == "task_not_found" {
		// A link's copy of a task without a key has that task's ID as its key.
		found, _ := findTasks(ctx, cl, "", c.ID) // if this fails, the first error stands
		if len(found) == 1 && strings.HasPrefix(found[0].SubmittedBy, api.LinkAgentPrefix) {
			t, err = cl.Erase(ctx, found[0].TaskID, c.Reason)
		}
	}
	if err != nil {
		return err
	}
	what := "input, context, result and error"
	if t.StepCount > 0 {
		what = "input, context, result, error, step values and files"
	}
	return say(con.out, "%s: %s are erased\nRunning nodes remove the text from their files within ten minutes. Earlier backups still have it.\n", t.TaskID, what)
}
