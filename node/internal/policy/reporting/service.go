package reporting

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/policy/compliance/report"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxRegulationBytes limits the name of a regulation in a request.
const maxRegulationBytes = 256

// Service generates reports.
type Service struct {
	log   *audit.Audit
	rules *rules.Rules
	// busy admits one report at a time, because each reads the whole log and needs about 100 MiB.
	busy chan struct{}
}

// New returns a Service.
func New(log *audit.Audit, r *rules.Rules) *Service {
	return &Service{log: log, rules: r, busy: make(chan struct{}, 1)}
}

// Run deletes the temporary files of an earlier process.
func (s *Service) Run() {
	if dir := s.dir(); dir != "" {
		if err := os.RemoveAll(dir); err != nil {
			s.log.Cfg.Logger.Warn("cannot delete the temporary files of compliance reports", "layer", "L7", "error", err)
		}
	}
}

// dir returns the directory for temporary files, or "" for the system's. A node often may write only to its own.
func (s *Service) dir() string {
	if disk := (files.FS{FS: s.log.Cfg.FS}); !disk.IsOS() {
		return ""
	}
	return filepath.Join(s.log.Cfg.DataDir, "reports")
}

// Create generates a report of the fleets that the caller may see.
func (s *Service) Create(ctx context.Context, in Input) error {
	c, err := s.config(&in)
	if err != nil {
		return err
	}
	whole, err := s.generate(ctx, c)
	if err != nil {
		return err
	}
	defer os.Remove(whole.Name())
	defer whole.Close()
	_, err = io.Copy(in.To, whole) // after generate, so that a slow reader delays nobody
	return err
}

func (s *Service) config(in *Input) (c report.Config, err error) {
	c = report.Config{Regulation: in.Regulation, Fleet: in.FleetID, Proofs: in.Proofs, Format: in.Format}
	switch {
	case in.Evidence:
		c.Format = report.Evidence
	case in.Format != "" && in.Format != report.HTML && in.Format != report.JSON:
		return c, problem.BadParameter.Errorf("format %.40q: want html or json", in.Format)
	}
	if in.Proofs < 0 || len(in.Regulation) > maxRegulationBytes {
		return c, problem.BadParameter.Errorf("proofs must not be negative, and regulation must not exceed %d bytes", maxRegulationBytes)
	}
	if c.From, c.To, err = report.Period(in.Period, time.UnixMilli(s.log.LedgerMillis())); err != nil {
		return c, problem.BadParameter.Errorf("%v", err)
	}
	return c, nil
}

// generate returns a temporary file with the report, positioned at its start.
func (s *Service) generate(ctx context.Context, c report.Config) (_ *os.File, err error) {
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return nil, problem.From(ctx.Err())
	}
	caller := api.CallerOf(ctx)
	ctx = api.WithCaller(ctx, api.Caller{}) // the node reads all records, and the report selects the caller's
	sizes, err := s.snapshot(ctx, &c)
	if err != nil {
		return nil, err
	}
	if c.Dir != "" && os.MkdirAll(c.Dir, 0o700) != nil {
		c.Dir = ""
	}
	out, err := os.CreateTemp(c.Dir, "quorate-report")
	if err != nil {
		return nil, problem.Internal(err)
	}
	export, w := io.Pipe()
	var exporting contain.Group
	exporting.Go(func() {
		err := io.ErrUnexpectedEOF // if Export panics
		defer func() { w.CloseWithError(err) }()
		err = s.log.Export(ctx, sizes, w)
	})
	_, err = report.Issue(out, export, c, s.issuer(ctx, &caller, c.Fleet))
	export.Close()
	if exporting.Wait(); err == nil {
		_, err = out.Seek(0, io.SeekStart)
	}
	if err == nil {
		return out, nil
	}
	if e, ok := errors.AsType[*report.ScopeError](err); ok {
		err = problem.ReportScopeUnknown.Errorf("%v", e)
	}
	out.Close()
	os.Remove(out.Name())
	return nil, problem.From(err)
}

// snapshot adds a checkpoint that covers every acknowledged write to c, and the packs. It returns the checkpoint's sizes.
func (s *Service) snapshot(ctx context.Context, c *report.Config) (sizes map[uint32]uint64, err error) {
	waiting, cancel := s.log.WithCallTimeout(ctx)
	defer cancel()
	for shard := range s.log.Shards() {
		if err := s.log.WaitCaughtUp(waiting, shard); err != nil {
			return nil, problem.From(err)
		}
	}
	if c.Checkpoint, err = s.log.Checkpoint(ctx); err != nil {
		return nil, err
	}
	text, _, _ := strings.Cut(string(c.Checkpoint), "\n\n")
	cp, err := proof.ParseCheckpoint(text + "\n")
	if err != nil {
		return nil, problem.Internal(err)
	}
	sizes = map[uint32]uint64{}
	for _, h := range cp.Shards {
		sizes[h.Shard] = h.Size
	}
	c.Packs, c.Dir = s.rules.Stored(), s.dir()
	return sizes, nil
}

func (s *Service) issuer(ctx context.Context, caller *api.Caller, fleet string) report.Issuer {
	by := report.Issuer{Fleet: caller.Fleet}
	by.Hides = func(r *ledger.Record) bool { return s.log.OfPurgedFleet(caller, r) }
	if caller.Confined() {
		by.Sees = caller.Sees
	}
	if s.log.FormatOf(spec.ControlShard) >= ledger.Format3 {
		by.Seal = func(digest [32]byte) ([]byte, error) {
			return s.record(ctx, &control.ReportIssued{Digest: digest, Fleet: fleet, By: caller.Name, Node: s.log.ID.NodeID})
		}
	}
	return by
}

// record commits a report's digest, and returns the proof of its record.
func (s *Service) record(ctx context.Context, c *control.ReportIssued) ([]byte, error) {
	ctx, cancel := s.log.WithCallTimeout(ctx)
	defer cancel()
	o, err := s.log.Commit(ctx, spec.ControlShard, c, func(o ledger.Outcome) *api.Error { return problem.Refused(o, ledger.TaskID{}) })
	if err == nil {
		err = s.log.AwaitControl(ctx)
	}
	if err != nil {
		return nil, err
	}
	p, err := s.log.ProveRecord(ctx, spec.ControlShard, o.Epoch)
	if err != nil {
		return nil, err
	}
	keys, _ := s.log.AuditKeys(ctx) // it cannot fail
	list, _ := proof.ReadKeys(keys)
	if _, err := proof.Open([]byte(p.Checkpoint), list, 0); err != nil {
		return nil, problem.NotThereYet.Errorf("too few nodes signed the report: %v", err).WithHint("retry when a majority of the nodes is running")
	}
	return json.Marshal(p)
}
